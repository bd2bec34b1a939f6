package grpcproxy

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
)

// fragment sends a message with one event of the given size for each revision. more means that further fragments follow.
func (w scriptedWatch) fragment(more bool, size int, revisions ...int64) {
	r := &pb.WatchResponse{WatchId: w.WatchId, Fragment: more}
	for _, revision := range revisions {
		r.Events = append(r.Events, &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: w.Key, ModRevision: revision, Value: make([]byte, size)}})
	}
	w.send(scriptHead+10, r)
}

// outline returns the watch ID, the flags and the revisions of the events of the next n messages.
func (s *watchStream) outline(n int) (lines []string) {
	s.t.Helper()
	for range n {
		r := s.next()
		line := fmt.Sprint(r.WatchId, ":")
		for _, e := range r.Events {
			line += fmt.Sprint(" ", e.Kv.ModRevision)
		}
		if r.Fragment {
			line += " fragment"
		}
		if r.Canceled {
			line += " canceled"
		}
		lines = append(lines, line)
	}
	return lines
}

// fragmented runs a test with a watcher that has the ID 1 and allows fragments. It runs once for a shared watch, and once for a
// watcher that catches up.
func fragmented(t *testing.T, test func(*testing.T, *scripted, scriptedWatch)) {
	for name, start := range map[string]int64{"shared": 0, "catching up": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScripted(t)
				s.client.ask(&pb.WatchCreateRequest{Key: []byte("k"), WatchId: 1, Fragment: true, StartRevision: start})
				w := s.accept()
				require.True(t, s.client.next().Created)
				test(t, s, w)
			})
		})
	}
}

// A client may keep one incomplete response for its whole stream. The fragments exceed the budget.
func TestWatch_SendsNothingBetweenFragments(t *testing.T) {
	fragmented(t, func(t *testing.T, s *scripted, w scriptedWatch) {
		s.client.ask(&pb.WatchCreateRequest{Key: []byte("other"), WatchId: 2})
		s.accept()
		require.True(t, s.client.next().Created)
		w.fragment(true, 1, 101, 102)
		require.NoError(t, s.client.SendMsg(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: 2}}}))
		synctest.Wait()
		w.fragment(true, 2*budget, 102)
		w.fragment(false, 2*budget, 102)
		require.Equal(t, []string{"2: canceled", "1: 101 102 fragment", "1: 102 fragment", "1: 102"}, s.client.outline(4))
	})
}

// The member repeats the response on the next stream. A message of another watch is no fragment of it.
func TestWatch_DropsTheFragmentsOfAnInterruptedResponse(t *testing.T) {
	fragmented(t, func(t *testing.T, s *scripted, w scriptedWatch) {
		w.fragment(true, 1, 101, 102)
		w.send(scriptHead, &pb.WatchResponse{WatchId: w.WatchId + 1})
		time.Sleep(firstPause)
		again := s.accept()
		require.LessOrEqual(t, again.StartRevision, int64(101))
		again.fragment(true, 1, 101, 102)
		again.fragment(false, 1, 102)
		require.Equal(t, []string{"1: 101 102 fragment", "1: 102"}, s.client.outline(2))
	})
}

func TestWatch_SkipsTheFragmentsBeforeAWatchersStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		s.p.sawRevision(scriptHead)
		s.client.ask(&pb.WatchCreateRequest{Key: []byte("k"), Fragment: true, StartRevision: 103})
		w := s.accept()
		require.True(t, s.client.next().Created)
		w.fragment(true, 1, 101)
		w.fragment(true, 1, 102, 103)
		w.fragment(false, 1, 104)
		require.Equal(t, []string{"0: 103 fragment", "0: 104"}, s.client.outline(2))
	})
}

// On a slow link, the answer to a create request waits behind all fragments.
func TestAnswerLimit_FragmentsPostponeTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		s.client.ask(&pb.WatchCreateRequest{Key: []byte("k"), Fragment: true})
		w := s.accept()
		s.client.ask(watchOf("other"))
		for range 5 {
			time.Sleep(createPatience / 2)
			w.fragment(true, 1, 101)
		}
		require.True(t, w.open())
	})
}
