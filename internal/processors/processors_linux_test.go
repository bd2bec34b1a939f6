// The tests narrow the affinity of one thread only. The periodic update of the runtime would undo their result.
//go:debug updatemaxprocs=0

package processors

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// resizable returns a function that lowers the default of GOMAXPROCS to 1, as the resize of a container does. It changes the
// affinity of the calling thread.
func resizable(t *testing.T) (resize func()) {
	t.Setenv("GOMAXPROCS", "")
	before := runtime.GOMAXPROCS(0)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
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
	return func() { require.NoError(t, unix.SchedSetaffinity(0, &one)) }
}

func TestRemove_FollowsANewDefault(t *testing.T) {
	resize := resizable(t)
	Add(1)
	resize()
	Remove(1)
	require.Equal(t, 1, runtime.GOMAXPROCS(0))
}

func TestClaim_FollowsAResizeJustBeforeALoan(t *testing.T) {
	resize := resizable(t)
	Claim()
	defer func() { count.claimed = false }()
	resize()
	Add(1)
	Remove(1)
	require.Equal(t, 1, runtime.GOMAXPROCS(0))
}
