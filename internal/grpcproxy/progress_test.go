package grpcproxy

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "etcd.alt/api/etcdserverpb"
)

// A progress request waits for a watcher that is not attached to a shared watch. That watcher ends instead.
func TestWatch_AnswersProgressAfterTheAwaitedWatcherEnds(t *testing.T) {
	for name, end := range map[string]func(*scripted){
		"canceled": func(s *scripted) {
			s.accept()
			cancel := &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: 1}}
			require.NoError(s.t, s.client.SendMsg(&pb.WatchRequest{RequestUnion: cancel}))
		},
		"compacted": func(s *scripted) {
			w := s.accept()
			w.send(scriptHead, &pb.WatchResponse{WatchId: w.WatchId, Canceled: true, CompactRevision: 50})
		},
		"refused": func(s *scripted) {
			s.pending().send(scriptHead, &pb.WatchResponse{WatchId: refusedID, Created: true, Canceled: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const head = 10 * nearby
				s := newScripted(t)
				s.client.ask(watchOf("live"))
				live := s.accept()
				s.p.sawRevision(head)
				s.askPast("old")
				s.client.askProgress()
				synctest.Wait()
				require.Empty(t, s.asked)

				end(s)
				synctest.Wait()
				require.Len(t, s.asked, 1)
				live.send(head, &pb.WatchResponse{WatchId: refusedID})
				for !s.client.next().Canceled {
				}
				progress := s.client.next()
				require.EqualValues(t, refusedID, progress.WatchId)
				require.EqualValues(t, head, progress.Header.Revision)
			})
		})
	}
}

func TestWatch_AnswersProgressAfterARefusedWatcher(t *testing.T) {
	r := newRig(t)
	ctx, cancel := context.WithTimeout(r.ctx, 15*time.Second)
	defer cancel()
	r.ctx = ctx
	s := r.watch("")
	s.create(watchOf("k"))
	s.ask(&pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("a")})
	s.askProgress()
	require.True(t, s.next().Canceled)
	require.EqualValues(t, 1, s.next().Header.Revision)
}

// holdingLock calls f with the lock of the only group, and the shared watch w. A stream that f ends stays in the group
// until f returns, as if its handler were scheduled late.
func (s *scripted) holdingLock(w scriptedWatch, f func(*group, *shared)) {
	synctest.Wait()
	s.p.watches.mu.Lock()
	g := s.p.watches.mu.groups[identity{}]
	s.p.watches.mu.Unlock()
	g.mu.Lock()
	defer g.unlock()
	f(g, g.mu.byID[w.WatchId])
}

// requireInterrupted checks that the stream ends with Unavailable, without another response.
func (s *watchStream) requireInterrupted() {
	s.t.Helper()
	res := &pb.WatchResponse{}
	err := s.RecvMsg(res)
	require.Equal(s.t, codes.Unavailable, status.Code(err), "response: %v", res)
}

// The member's progress does not cover a watch that it has refused to resume. The client would skip that watch's events.
func TestWatch_SendsNoProgressAfterARefusedResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		s.client.ask(watchOf("k"))
		w := s.accept()
		require.True(t, s.client.next().Created)
		s.client.askProgress()
		s.holdingLock(w, func(g *group, sh *shared) {
			g.refusedLocked(sh, &response{id: refusedID, created: true, canceled: true})
			g.progressedLocked(&response{id: refusedID, header: header{revision: scriptHead + 1}})
		})
		s.client.requireInterrupted()
	})
}
