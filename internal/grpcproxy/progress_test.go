package grpcproxy

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/test/bubble"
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
			bubble.Test(t, func(t *testing.T) {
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
