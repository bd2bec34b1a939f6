package processors

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// A container is resized during a loan. Here the affinity of the calling thread changes the default of GOMAXPROCS.
func TestRemove_FollowsANewDefault(t *testing.T) {
	t.Setenv("GOMAXPROCS", "")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	if restoreDefault() == 1 {
		t.Skip("the test needs two CPUs")
	}
	runtime.LockOSThread() // the thread ends with the test
	var all, one unix.CPUSet
	require.NoError(t, unix.SchedGetaffinity(0, &all))
	for cpu := 0; one.Count() == 0; cpu++ {
		if all.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	Add(1)
	require.NoError(t, unix.SchedSetaffinity(0, &one))
	Remove(1)
	require.Equal(t, 1, runtime.GOMAXPROCS(0))
}
