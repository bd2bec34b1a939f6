package server

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIdleFlush_NeedsGrowthAPauseAndLittleMemory(t *testing.T) {
	var f idleFlush
	for _, step := range []struct {
		name        string
		inUse, free int64
		due         bool
	}{
		{"writes", 9 << 20, 0, false},
		{"a pause with enough memory", 9 << 20, replayMemory, false},
		{"a pause", 9 << 20, replayMemory - 1, true},
		{"a small write", 9<<20 + 100, 0, false},
		{"a pause after it", 9<<20 + 100, 0, false},
		{"a compaction", 1 << 20, 0, false},
		{"more writes", 2 << 20, 0, false},
		{"a pause after them", 2 << 20, 0, true},
	} {
		require.Equal(t, step.due, f.due(step.inUse, step.free, func() bool { return false }), step.name)
	}
}

func TestIdleFlush_WaitsWhileTheStoreMayStall(t *testing.T) {
	f := idleFlush{pending: idleFlushBytes}
	require.False(t, f.due(0, 0, func() bool { return true }))
	require.True(t, f.due(0, 0, func() bool { return false }))
}
