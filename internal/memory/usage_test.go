package memory

import (
	"math"
	"runtime"
	"syscall"
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/stretchr/testify/require"
)

func TestUsable_TheLowestLimitCounts(t *testing.T) {
	none := func() (uint64, error) { return 0, memlimit.ErrNoLimit }
	require.EqualValues(t, 100, lowest(memlimit.Limit(100), memlimit.Limit(200)))
	require.EqualValues(t, 200, lowest(memlimit.Limit(1<<63), memlimit.Limit(200)))
	require.EqualValues(t, 200, lowest(none, memlimit.Limit(200)))
	require.Zero(t, lowest(none, none))
	require.Zero(t, lowest(func() (uint64, error) { return 0, syscall.EMFILE }, memlimit.Limit(200)))
}

func TestSpare_LeavesTheShareOfThePageCache(t *testing.T) {
	u := usage{live: 100 << 20, overhead: 10 << 20, outside: 40 << 20}
	require.EqualValues(t, int64(math.MaxInt64), u.spare(0))
	require.Zero(t, u.spare(200<<20))
	u.live += u.spare(1 << 30)
	require.InDelta(t, u.room(1<<30), u.needed(), 8)
}

func TestReadUsage_CountsLiveObjects(t *testing.T) {
	kept := make([]byte, 64<<20)
	runtime.GC()
	u := readUsage()
	runtime.KeepAlive(kept)
	require.InDelta(t, len(kept), u.live, 8<<20)
	require.Positive(t, u.overhead)
	require.Less(t, u.overhead, u.live)
}
