package grpcproxy

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
	"etcd.alt/client"
)

// A watch reaches revision 1000, and the cluster is restored to 500. A new watcher of the same key gets the event at 501.
func TestRestore_ANewWatcherGetsItsEvents(t *testing.T) {
	event := func(revision int64) []*mvccpb.Event {
		return []*mvccpb.Event{{Kv: &mvccpb.KeyValue{Key: []byte("k"), ModRevision: revision}}}
	}
	for name, c := range map[string]struct {
		last  []*mvccpb.Event
		start int64
	}{
		"after an event":                    {event(1000), 0},
		"after progress":                    {nil, 0},
		"after progress, from the revision": {nil, 501},
	} {
		t.Run(name, func(t *testing.T) {
			var streams atomic.Int64
			_, s := watchAtFake(t, func(s grpc.ServerStream) error {
				restored := streams.Add(1) > 1
				for {
					var r pb.WatchRequest
					if err := s.RecvMsg(&r); err != nil {
						return err
					}
					create := r.GetCreateRequest()
					send := func(revision int64, created bool, events []*mvccpb.Event) {
						_ = s.SendMsg(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: revision}, WatchId: create.WatchId, Created: created, Events: events})
					}
					switch {
					case create == nil:
						return status.Error(codes.Aborted, "the proxy has canceled the new watch")
					case !restored:
						send(400, true, nil)
						send(1000, false, c.last)
						return status.Error(codes.Unavailable, "the member stops")
					}
					if send(500, true, nil); create.StartRevision <= 501 {
						send(501, false, event(501))
					}
				}
			})
			s.create(&pb.WatchCreateRequest{Key: []byte("k"), ProgressNotify: true})
			require.EqualValues(t, 1000, s.next().Header.Revision)
			require.EqualValues(t, 500, s.create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: c.start}).Header.Revision)
			require.Equal(t, []string{"k=@501"}, s.events(1))
		})
	}
}

func TestRestore_IsDetectedByWrites(t *testing.T) {
	for _, limit := range []int{0, 1 << 20} { // with a limit, calls go through ask
		r := newRig(t, func(c *Config) { c.MaxRecvBytes = limit })
		c := r.client(r.proxy)
		for _, op := range []client.Op{client.OpTxn(nil, []client.Op{client.OpPut("k", "v")}, nil), client.OpDelete("k"), client.OpPut("k", "v")} {
			old := r.watch("")
			old.create(watchOf("other"))
			r.p.sawRevision(1000)

			read := client.OpGet("k", client.WithPrefix())
			_, err := c.Do(r.ctx, read)
			require.NoError(t, err)
			_, err = c.Txn().Then(read).Commit(r.ctx)
			require.NoError(t, err)
			require.EqualValues(t, 1000, r.p.seen.Load(), "these answers may be old without a restore")

			_, err = c.Do(r.ctx, op)
			require.NoError(t, err)
			require.Less(t, r.p.seen.Load(), int64(1000))
			require.Equal(t, codes.Unavailable, status.Code(old.RecvMsg(&pb.WatchResponse{})))
			s := r.watch("")
			created := s.create(watchOf("other"))
			s.askProgress()
			require.Equal(t, created.Header.Revision, s.next().Header.Revision)
		}
	}
}
