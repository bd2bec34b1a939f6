package grpcproxy

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
)

// unconnectedGroup returns a group without a stream to a member. Its requests stay in group.out.
func unconnectedGroup(t *testing.T, p *Proxy) *group {
	g := newGroup(&Proxy{ctx: t.Context(), config: p.config, counts: p.counts, watches: p.watches}, &origin{})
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

func TestWatch_RefusesAWatcherWithoutRoom(t *testing.T) {
	r := newRig(t)
	room := 2 * (&interest{key: "k"}).size()
	r.p.watches.free.Store(room)
	s := r.watch("")
	require.False(t, s.create(watchOf("k")).Canceled)
	second := s.create(watchOf("k"))
	require.False(t, second.Canceled)
	require.Equal(t, reasonFull, s.create(watchOf("k")).CancelReason)

	cancel := &etcdserverpb.WatchCancelRequest{WatchId: second.WatchId}
	require.NoError(t, s.SendMsg(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CancelRequest{CancelRequest: cancel}}))
	require.True(t, s.next().Canceled)
	require.False(t, s.create(watchOf("k")).Canceled)

	require.NoError(t, r.conn.Close())
	require.Eventually(t, func() bool { return r.p.watches.free.Load() == room }, time.Minute, time.Millisecond)
}
