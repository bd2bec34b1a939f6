package grpcproxy

import (
	"context"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
	"etcd.alt/client"
	"etcd.alt/server"
	"etcd.alt/test/member"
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

// A member with a lower revision replaces the first one. The roster lists the proxies of the new member.
func TestRestore_TheRosterIsReadAgain(t *testing.T) {
	t.Parallel()
	r := &rig{t: t, ctx: t.Context(), member: member.FreeAddress(t)}
	roster := &Roster{Prefix: "proxies", Address: "self:1", TTL: 1, Client: r.client(r.member), Logger: zap.NewNop()}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, stop := context.WithCancel(r.ctx)
	defer stop()
	tasks.Go(func() { roster.Run(ctx) })

	run := func(t *testing.T, other string, writes int) {
		startMember(t, func(c *server.Config) { c.ListenClientURLs = []url.URL{{Scheme: "http", Host: r.member}} })
		c := r.client(r.member)
		for range writes {
			_, err := c.Put(ctx, "proxies/"+other, `{"Addr":"`+other+`"}`)
			require.NoError(t, err)
		}
		require.Eventually(t, func() bool {
			return slices.EqualFunc(roster.members(), []string{other, "self:1"}, func(m *pb.Member, want string) bool { return m.ClientURLs[0] == want })
		}, time.Minute, 10*time.Millisecond)
	}
	t.Run("before", func(t *testing.T) { run(t, "old:1", 100) })
	t.Run("after", func(t *testing.T) { run(t, "new:1", 1) })
}
