package processors

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnExtra_KeepsOtherLoans(t *testing.T) {
	const own = 7 // as if the variable GOMAXPROCS were set
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(own))
	Add(2)
	during := 0
	onExtra(func() { during = runtime.GOMAXPROCS(0) })
	require.Equal(t, own+3, during)
	require.Equal(t, own+2, runtime.GOMAXPROCS(0))
	require.Equal(t, own, Own())
	Remove(2)
	require.Equal(t, own, runtime.GOMAXPROCS(0))
}

func TestOnExtra_DelaysCallsThatStopAllGoroutines(t *testing.T) {
	for name, call := range map[string]func(){
		"ReadMemStats": func() { ReadMemStats(&runtime.MemStats{}) },
		"Add":          func() { Add(1); Remove(1) },
	} {
		ended := make(chan struct{})
		onExtra(func() {
			go func() { call(); close(ended) }()
			select {
			case <-ended:
				t.Errorf("%s has not waited", name)
			case <-time.After(50 * time.Millisecond):
			}
		})
		<-ended
	}
}

func TestAddSpare_OnlyWithFewCPUsAndTheDefault(t *testing.T) {
	own := runtime.GOMAXPROCS(0)
	for _, c := range []struct {
		cpus     int
		variable string
		spare    int
	}{{1, "", 1}, {2, "", 1}, {3, "", 0}, {2, "2", 0}} {
		t.Setenv("GOMAXPROCS", c.variable)
		remove := addSpare(c.cpus)
		onExtra(func() {})
		require.Equal(t, own+c.spare, runtime.GOMAXPROCS(0), "%+v", c)
		require.Equal(t, own, Own())
		remove()
		require.Equal(t, own, runtime.GOMAXPROCS(0))
	}
}
