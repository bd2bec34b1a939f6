package memory

import (
	"math"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestLimiter_FollowsTheHeapAndTheContainer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var usable, live, outside, limit atomic.Int64 // in MiB
		limit.Store(9999)
		core, logs := observer.New(zap.WarnLevel)
		l := startLimiter(system{
			usable: func() int64 { return usable.Load() << 20 },
			usage:  func() usage { return usage{live: live.Load() << 20, overhead: 10 << 20, outside: outside.Load() << 20} },
			setLimit: func(bytes int64) int64 {
				if bytes < 0 {
					return limit.Load() << 20
				}
				return limit.Swap(bytes>>20) << 20
			},
		}, zap.New(core))
		defer l.Stop()
		for _, step := range []struct {
			name                         string
			usable, live, outside, limit int64
			short                        bool
		}{
			{"unknown memory", 0, 100, 0, 9999, false},
			{"a small heap", 1024, 100, 0, 872, false},
			{"the engine takes memory", 1024, 100, 80, 792, false},
			{"garbage takes from the page cache", 1024, 680, 80, 868, false},
			{"no room for the garbage", 1024, 900, 80, 920, true},
			{"swap", 1024, 1100, 0, math.MaxInt64 >> 20, true},
			{"a larger container", 2048, 900, 80, 1680, false},
			{"its limit cannot be read", 0, 900, 70, 1690, false},
			{"no room at all", 64, 10, 60, 0, true},
		} {
			live.Store(step.live)
			outside.Store(step.outside)
			if usable.Swap(step.usable) != step.usable {
				time.Sleep(usableInterval)
			}
			synctest.Sleep(shortInterval)
			require.Equal(t, step.limit, limit.Load(), step.name)
			bytes, short := l.Short()
			require.Equal(t, step.short, short, step.name)
			require.Equal(t, step.short, bytes > 0 && bytes == step.usable<<20, step.name)
		}
		require.EqualValues(t, -35<<20, l.Free())
		require.Equal(t, 1, logs.Len())
		time.Sleep(warnInterval)
		require.Equal(t, 2, logs.Len())
	})
}

func TestStartLimiter_SetsALimitUnlessGOMEMLIMITIsSet(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	limited := func() bool { return debug.SetMemoryLimit(-1) < math.MaxInt64 }
	for _, variable := range []string{"", "1GiB", "off"} {
		t.Setenv("GOMEMLIMIT", variable)
		l := StartLimiter(zap.NewNop())
		meanwhile := limited()
		l.Stop()
		require.Equal(t, variable == "", meanwhile)
		require.Equal(t, variable == "off", l.Free() == math.MaxInt64)
		require.False(t, limited())
	}
}

func TestLimiter_FitsCollectsOnlyIfInDoubt(t *testing.T) {
	for name, c := range map[string]struct {
		usable, live, garbage, bytes int64 // in MiB
		fits, collects               bool
	}{
		"unknown memory":             {0, 900, 0, 9000, true, false},
		"enough memory":              {1024, 300, 50, 300, true, false},
		"enough without the garbage": {1024, 300, 400, 300, true, true},
		"too little":                 {1024, 400, 0, 550, false, true},
		"a few bytes":                {1024, 1000, 0, 8, true, false},
	} {
		u, collected := usage{objects: (c.live + c.garbage) << 20}, false // the last collection was long ago
		l := Limiter{system: system{
			usable:  func() int64 { return c.usable << 20 },
			usage:   func() usage { return u },
			collect: func() { u, collected = usage{live: c.live << 20, objects: c.live << 20}, true },
		}}
		require.Equal(t, c.fits, l.Fits(c.bytes<<20), name)
		require.Equal(t, c.collects, collected, name)
	}
}
