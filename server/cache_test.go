package server

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCacheBytes_FollowsTheMemoryUnlessItIsSet(t *testing.T) {
	for given, want := range map[string]int64{"": 16 << 20, "auto": 16 << 20, "0": 0, "1GiB": 1 << 30} {
		var args []string
		if given != "" {
			args = []string{"--cache-bytes", given}
		}
		c, _, err := Parse(args, nil, io.Discard)
		require.NoError(t, err, given)
		require.Equal(t, want, c.cacheLimit(func() int64 { return 256 << 20 }), given)
	}
	for _, given := range []string{"-1", "automatic"} {
		c, _, err := Parse([]string{"--cache-bytes", given}, nil, io.Discard)
		if err == nil {
			err = c.Validate()
		}
		require.ErrorContains(t, err, "--cache-bytes", given)
		require.ErrorContains(t, err, "auto, or", given)
	}
}

func TestCacheBytes_AssumesAMemoryIfItIsUnknown(t *testing.T) {
	require.EqualValues(t, 64<<20, Default().cacheLimit(func() int64 { return 0 }))
}

func TestBlockCacheBytes_IsSmallOnlyInASmallContainer(t *testing.T) {
	for memory, want := range map[int64]int64{0: 32 << 20, 512 << 20: 0, 1 << 30: 32 << 20} {
		require.Equal(t, want, blockCacheBytes(memory), memory)
	}
}
