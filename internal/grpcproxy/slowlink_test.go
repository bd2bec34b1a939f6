package grpcproxy

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
)

// scriptHead is the revision at which a scripted member creates watches.
const scriptHead = 100

// scripted has a proxy between a client and a member, and the test plays both. The connections are in memory, for synctest.
type scripted struct {
	t       *testing.T
	p       *Proxy
	client  *watchStream
	creates chan scriptedWatch // the create requests that the member has received
	asked   chan struct{}      // the progress requests
}

type scriptedWatch struct {
	grpc.ServerStream
	*pb.WatchCreateRequest
}

func dialMemory(t *testing.T, l *bufconn.Listener, option grpc.DialOption) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///memory", option, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

func newScripted(t *testing.T) *scripted {
	p, err := New(Config{Endpoints: []string{"unix://" + t.TempDir() + "/absent"}, Logger: zap.NewNop()})
	require.NoError(t, err)
	s := &scripted{t: t, p: p, creates: make(chan scriptedWatch, 100), asked: make(chan struct{}, 100)}
	member := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		for {
			var r pb.WatchRequest
			if err := stream.RecvMsg(&r); err != nil {
				return err
			}
			if create := r.GetCreateRequest(); create != nil {
				s.creates <- scriptedWatch{stream, create}
			} else if r.GetProgressRequest() != nil {
				s.asked <- struct{}{}
			}
		}
	}))
	up, down := bufconn.Listen(1<<20), bufconn.Listen(1<<20)
	synctest.Wait()
	require.NoError(t, p.conn.Close())
	p.conn = dialMemory(t, up, grpc.WithDefaultCallOptions(grpc.ForceCodecV2(codec{})))
	var serving sync.WaitGroup
	serving.Go(func() { _ = member.Serve(up) })
	serving.Go(func() { _ = p.Serve(down) })
	t.Cleanup(func() {
		p.Close()
		member.Stop()
		serving.Wait()
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	s.client = (&rig{t: t, ctx: ctx, conn: dialMemory(t, down, grpc.WithStaticStreamWindowSize(64<<10))}).watch("")
	return s
}

// pending returns the next create request.
func (s *scripted) pending() scriptedWatch {
	s.t.Helper()
	synctest.Wait()
	require.NotEmpty(s.t, s.creates, "no create request")
	return <-s.creates
}

// accept answers the next create request.
func (s *scripted) accept() scriptedWatch {
	s.t.Helper()
	w := s.pending()
	w.send(scriptHead, &pb.WatchResponse{WatchId: w.WatchId, Created: true})
	return w
}

// askPast requests a watcher from revision 1. It gets a stream of its own if the proxy has seen no revision yet.
func (s *scripted) askPast(key string) {
	s.client.ask(&pb.WatchCreateRequest{Key: []byte(key), StartRevision: 1})
	synctest.Wait()
}

func (w scriptedWatch) send(revision int64, r *pb.WatchResponse) {
	r.Header = &pb.ResponseHeader{Revision: revision}
	_ = w.SendMsg(r) // the tests check open instead
	synctest.Wait()
}

func (w scriptedWatch) event(revision int64, size int) {
	kv := &mvccpb.KeyValue{Key: w.Key, ModRevision: revision, Value: make([]byte, size)}
	w.send(revision, &pb.WatchResponse{WatchId: w.WatchId, Events: []*mvccpb.Event{{Kv: kv}}})
}

// open reports whether the proxy has kept the stream of the watch.
func (w scriptedWatch) open() bool {
	synctest.Wait()
	return w.Context().Err() == nil
}

func TestCatchUp_ReadsTheHistoryOnOneStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		s.askPast("k")
		w := s.accept()
		for revision := range int64(scriptHead) {
			require.True(t, w.open(), "after revision %d", revision)
			w.event(revision+1, 1)
		}
		require.False(t, w.open())
		require.EqualValues(t, scriptHead+1, s.pending().StartRevision)
	})
}

func TestCatchUp_EndsUnderSteadyWritesWhenTheClientKeepsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		s.askPast("k")
		w := s.accept()
		w.event(scriptHead-1, 2*budget)
		w.event(scriptHead, 1)
		s.client.events(2)
		for i := range int64(2) {
			require.True(t, w.open())
			time.Sleep(quiet / 2)
			w.event(scriptHead+1+i, 1)
		}
		require.EqualValues(t, scriptHead+3, s.pending().StartRevision)
	})
}

func TestCatchUp_EndsWithoutAnEventAtTheHead(t *testing.T) {
	for _, answers := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newScripted(t)
			s.askPast("k")
			w := s.accept()
			w.event(5, 1)
			w.event(6, 1)
			require.Len(t, s.asked, 1)
			if answers {
				w.send(scriptHead, &pb.WatchResponse{WatchId: refusedID})
			} else {
				time.Sleep(quiet)
			}
			require.EqualValues(t, 7, s.pending().StartRevision)
		})
	}
}

func TestCatchUp_WatchersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		s.p.sawRevision(10 * nearby)
		var all []scriptedWatch
		for range mostCatchUps {
			s.askPast("busy")
			all = append(all, s.accept())
		}
		s.askPast("last")
		const steps = int64(2 * turnTime / quiet)
		for revision := range steps {
			require.Empty(t, s.creates)
			time.Sleep(quiet / 2)
			for _, w := range all {
				w.event(revision+1, 1)
			}
		}
		require.Equal(t, "last", string(s.pending().Key))
		require.Equal(t, steps+1, s.pending().StartRevision)
	})
}

func TestCatchUp_AsksForProgressAtOnceIfOthersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		for range mostCatchUps + 2 {
			s.askPast("k")
		}
		s.accept()
		require.Empty(t, s.asked)
		synctest.Sleep(quiet)
		require.Len(t, s.asked, 1)
	})
}

func TestCatchUp_AsksForProgressAfterOldEventsIfOthersWait(t *testing.T) {
	for events, asked := range map[int64]int{1: 1, upstreamBatch: 0} {
		synctest.Test(t, func(t *testing.T) {
			s := newScripted(t)
			for range mostCatchUps + 1 {
				s.askPast("k")
			}
			w := s.accept()
			old := &pb.WatchResponse{WatchId: w.WatchId}
			for revision := range events {
				old.Events = append(old.Events, &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: w.Key, ModRevision: revision + 1}})
			}
			w.send(10*nearby, old)
			require.Len(t, s.asked, asked)
		})
	}
}

func TestCatchUp_AsksForNoProgressWithANegativeRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		for range mostCatchUps + 2 {
			s.client.ask(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: -5})
			synctest.Wait()
		}
		w := s.accept()
		w.send(scriptHead, &pb.WatchResponse{WatchId: w.WatchId, Canceled: true, CompactRevision: 50})
		require.Len(t, s.creates, mostCatchUps)
		require.Empty(t, s.asked)
	})
}

// etcd 3.4.23 answers a progress request at once, and reports a compacted start revision up to 100 ms later.
func TestWatch_EarlyProgressDoesNotHideACompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		s.p.sawRevision(scriptHead)
		s.askPast("k")
		w := s.accept()
		require.True(t, s.client.next().Created)
		require.NoError(t, s.client.SendMsg(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{}}))
		<-s.asked
		w.send(scriptHead+1, &pb.WatchResponse{WatchId: refusedID})
		s.client.next()
		w.send(scriptHead+1, &pb.WatchResponse{WatchId: w.WatchId, Canceled: true, CompactRevision: 50})
		require.Empty(t, s.creates, "the watcher has skipped its history")
		require.EqualValues(t, 50, s.client.next().CompactRevision)
	})
}

func TestAnswerLimit_EventsPostponeTheTimeout(t *testing.T) {
	const gap = createPatience / 2
	// The member hangs after three events, or sends events and never answers.
	for events, want := range map[int64]time.Duration{3: 3*gap + createPatience, 1000: busyPatience + gap} {
		synctest.Test(t, func(t *testing.T) {
			s := newScripted(t)
			s.client.ask(watchOf("k"))
			w := s.accept()
			s.client.ask(watchOf("other"))
			began := time.Now()
			for i := int64(1); w.open() && i < 1000; i++ {
				if time.Sleep(gap); i <= events {
					w.event(scriptHead+i, 1)
				}
			}
			require.Equal(t, want, time.Since(began))
		})
	}
}

func TestAnswerLimit_StaysRaisedForALargeResponse(t *testing.T) {
	for pause, kept := range map[time.Duration]bool{0: true, holdTime: false} {
		synctest.Test(t, func(t *testing.T) {
			s := newScripted(t)
			s.client.ask(watchOf("k"))
			s.pending()
			time.Sleep(createPatience + firstPause)
			w := s.accept()
			time.Sleep(pause)
			s.client.ask(watchOf("other"))
			time.Sleep(createPatience * 3 / 2)
			require.Equal(t, kept, w.open())
		})
	}
}

func TestCatchUp_NeedsProgressOnlyAfterTheLastBatchIfOthersWait(t *testing.T) {
	var one turn
	r := response{events: make([]event, 1)}
	require.True(t, one.needsProgress(&r, true))
	require.False(t, one.needsProgress(&r, false))
	r.events = make([]event, upstreamBatch)
	require.False(t, one.needsProgress(&r, true))
}
