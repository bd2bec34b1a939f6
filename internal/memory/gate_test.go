package memory

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// gated is a Limiter with 1 GiB. Its heap can have 1,000 MiB, and its allowance is 8 MiB.
type gated struct {
	*Limiter
	logs        *observer.ObservedLogs
	live, freed atomic.Int64 // in MiB; a collection subtracts freed from live
	collections atomic.Int64
}

func newGated(t *testing.T, live int64, collectionTime time.Duration) *gated {
	core, logs := observer.New(zap.InfoLevel)
	g := &gated{logs: logs}
	g.live.Store(live)
	g.Limiter = startLimiter(system{
		usable:   func() int64 { return 1 << 30 },
		usage:    func() usage { return usage{live: g.live.Load() << 20} },
		setLimit: func(int64) int64 { return 0 },
		collect: func() {
			time.Sleep(collectionTime)
			g.collections.Add(1)
			g.live.Add(-g.freed.Swap(0))
		},
	}, zap.New(core))
	t.Cleanup(g.Stop)
	return g
}

// admitted returns how many of 100 requests of 1 MiB are admitted.
func (g *gated) admitted() (n int) {
	for range 100 {
		if g.Admit(1 << 20) {
			n++
		}
	}
	return n
}

func pass(d time.Duration) {
	synctest.Sleep(d)
}

func TestMargin_IsSmallForASmallHeap(t *testing.T) {
	for live, want := range map[int64]int64{16: 4, 32: 8, 96: 56, 160: 104, 4000: 1064} {
		require.Equal(t, want<<20, margin(live<<20), "%d MiB", live)
	}
}

func TestAdmit_RefusesUntilMemoryIsFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated(t, 748, 0)
		for round := range 2 {
			require.Equal(t, 100, g.admitted())
			g.live.Add(4)
			pass(time.Minute)
			require.Empty(t, g.Trouble(), "the data has not grown")
			require.Equal(t, 8, g.admitted())
			pass(time.Minute)
			require.Zero(t, g.admitted())
			require.Equal(t, "memory low: 260046848 bytes are free; puts are refused below 264241152; deletes free memory only with a compaction", g.Trouble())

			g.freed.Store(4)
			pass(collectInterval)
			require.Empty(t, g.Trouble())
			require.Equal(t, round+1, g.logs.FilterMessageSnippet("refusing writes").Len())
			require.Equal(t, round+1, g.logs.FilterMessageSnippet("accepting writes").Len())
		}
	})
}

func TestAdmit_DoesNotRefuseForAnOldMeasurement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated(t, 900, 0)
		g.freed.Store(800)
		for range 100 {
			require.True(t, g.Admit(1<<20))
			pass(shortInterval)
		}
		require.EqualValues(t, 1, g.collections.Load())
	})
}

func TestAdmit_KeepsTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated(t, 400, 0)
		g.SetReserve(func() Reserve { return Reserve{436 << 20, "work"} })
		pass(shortInterval)
		require.Equal(t, 100, g.admitted())
		g.live.Add(1)
		pass(shortInterval)
		require.Equal(t, 8, g.admitted())
		require.Contains(t, g.Trouble(), ", including 457179136 for work")
	})
}

// The log for other members is dropped before writes are refused for it.
func TestShort_IsReportedBeforeAdmitRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated(t, 760, 0)
		for _, want := range []bool{false, true} {
			require.True(t, g.Admit(2<<20))
			pass(shortInterval)
			_, short := g.Short()
			require.Equal(t, want, short)
		}
	})
}

func TestLimiter_PacesItsCollections(t *testing.T) {
	for collectionTime, want := range map[time.Duration]int64{0: 100, time.Second: 5} {
		synctest.Test(t, func(t *testing.T) {
			g := newGated(t, 900, collectionTime)
			pass(time.Minute)
			require.Equal(t, 8, g.admitted())
			pass(100 * time.Second)
			require.Equal(t, want, g.collections.Load())
		})
	}
}

func TestAdmitDelete_LimitsTheGrowthDuringAShortage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated(t, 748, 0)
		for range 2 {
			require.True(t, g.AdmitDelete(0))
			require.True(t, g.AdmitDelete(500<<20))
			g.live.Add(4)
			pass(time.Minute)
			require.True(t, g.AdmitDelete(100<<20), "earlier tombstones do not count")
			require.True(t, g.AdmitDelete(131<<20))
			pass(time.Minute)
			require.Empty(t, g.Trouble())
			require.False(t, g.AdmitDelete(132<<20))
			require.NotEmpty(t, g.Trouble())
			require.True(t, g.AdmitDelete(0), "after a compaction")
			require.False(t, g.AdmitDelete(32<<20))
			g.freed.Store(4)
			pass(time.Minute)
		}
	})
}

func TestAdmitDelete_ConfirmsTheShortageBeforeARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated(t, 752, 0)
		g.freed.Store(4)
		require.True(t, g.AdmitDelete(0))
		require.True(t, g.AdmitDelete(16<<20))
		pass(collectInterval)
		require.True(t, g.AdmitDelete(32<<20))
	})
}
