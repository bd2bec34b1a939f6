package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestProposal_IsHeldAfterALongPause(t *testing.T) {
	core, sent := follower(t, func(uint64) bool { return true })
	var now time.Duration
	core.c.Now, core.c.LongPause = func() time.Duration { return now }, time.Second
	proposeAfter := func(pause time.Duration, id uint64) {
		now += pause
		require.NoError(t, core.Propose(id, []byte("a"), make(answered, 1)))
		require.NoError(t, core.Turn())
	}
	proposeAfter(time.Minute, 1)
	proposeAfter(time.Second, 2)
	require.Len(t, *sent, 2, "neither the start nor a short pause holds a proposal")

	proposeAfter(2*time.Second, 3)
	for range pauseTicks {
		require.Len(t, *sent, 2)
		core.Tick()
		require.NoError(t, core.Turn())
	}
	require.Len(t, *sent, 3)
}
