package main

import (
	"math"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

// Without the limit, a run grew to 23 GB, and the kernel killed it.
func TestCollectSeldom_LimitsTheHeap(t *testing.T) {
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	collectSeldom()
	require.Less(t, debug.SetMemoryLimit(-1), int64(math.MaxInt64))
}
