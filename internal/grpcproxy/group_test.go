package grpcproxy

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// unconnectedGroup returns a group without a stream to a member. Its requests stay in group.out.
func unconnectedGroup(t *testing.T, p *Proxy) *group {
	g := newGroup(&Proxy{ctx: t.Context(), config: p.config, counts: p.counts}, &origin{})
	g.start.Do(func() {})
	t.Cleanup(g.cancel)
	return g
}

func TestGroup_ForgetsEndedWatchersWhileNoMemberAnswers(t *testing.T) {
	p, _ := startProxy(t, fakeMember(t, hangs))
	g := unconnectedGroup(t, p)
	var streams [5]*clientStream
	for i := range streams {
		streams[i] = &clientStream{g: g, watchers: map[int64]*watcher{}}
		g.create(streams[i], watchOf("k"))
	}
	for _, i := range []int{0, 1, 4} {
		g.remove(streams[i])
	}
	var kept []*clientStream
	for _, requests := range []map[kind]*shared{g.mu.busy, g.mu.gathering} {
		for _, w := range requests[kind{interest{key: "k"}, true}].gathered {
			kept = append(kept, w.stream)
		}
	}
	require.True(t, len(kept) == 2 && kept[0] == streams[3] && kept[1] == streams[2], "%d watchers are kept", len(kept))
}

func TestGroup_SendsOneProgressRequestAtATime(t *testing.T) {
	p, _ := startProxy(t, fakeMember(t, hangs))
	synctest.Test(t, func(t *testing.T) {
		g := unconnectedGroup(t, p)
		g.p.seen.Store(5)
		for range 10 {
			g.askProgress(&clientStream{g: g, watchers: map[int64]*watcher{0: {}}})
		}
		require.Len(t, g.out.take(), 1)

		tooOld := &response{id: refusedID, header: header{revision: 4}}
		require.NoError(t, g.receive(tooOld))
		require.Len(t, g.out.take(), 1, "for the streams that have asked meanwhile")
		require.NoError(t, g.receive(tooOld))
		require.Empty(t, g.out.take(), "a member that lags is not asked in a loop")
		for range 2 { // the member ignores the first of these
			synctest.Sleep(progressAgain)
			require.Len(t, g.out.take(), 1)
		}
	})
}
