package service

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/lockpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/lessor"
	"etcd.alt/internal/member"
	"etcd.alt/internal/raft"
	"etcd.alt/internal/replica"
	"etcd.alt/internal/rpc"
	"etcd.alt/internal/space"
	"etcd.alt/internal/state"
	testmember "etcd.alt/test/member"
)

// A client gets the likely reason of a timeout. The member here follows member 2, which never
// answers. Its clock is the test's.
func TestTimeout_ClientsGetTheLikelyReason(t *testing.T) {
	put := func(ctx context.Context, conn *grpc.ClientConn) error {
		return conn.Invoke(ctx, "/etcdserverpb.KV/Put", &etcdserverpb.PutRequest{Key: []byte("k")}, &etcdserverpb.PutResponse{})
	}
	lock := func(ctx context.Context, conn *grpc.ClientConn) error {
		return conn.Invoke(ctx, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l"), Lease: 7}, &lockpb.LockResponse{})
	}
	const leaderFailed, connectionLost = "etcdserver: request timed out, possibly due to previous leader failure", "etcdserver: request timed out, possibly due to connection lost"
	for name, c := range map[string]struct {
		call func(context.Context, *grpc.ClientConn) error
		then func(*follower)
		code codes.Code
		want string
	}{
		"the same leader":              {put, func(*follower) {}, codes.Unavailable, "etcdserver: request timed out"},
		"another leader":               {put, func(f *follower) { f.heartbeat(3, 3) }, codes.Unavailable, leaderFailed},
		"a lost connection":            {put, func(f *follower) { f.lost <- true }, codes.Unavailable, connectionLost},
		"another leader, for a lock":   {lock, func(f *follower) { f.heartbeat(3, 3) }, codes.Unknown, leaderFailed},
		"a lost connection for a lock": {lock, func(f *follower) { f.lost <- true }, codes.Unknown, connectionLost},
	} {
		t.Run(name, func(t *testing.T) {
			f := follow(t)
			failed := make(chan error, 1)
			go func() { failed <- c.call(t.Context(), f.conn) }()
			<-f.proposed
			require.EqualValues(t, 1, f.service.Gauges().ProposalsPending)
			c.then(f)
			var err error
			for err == nil {
				f.replica.Tick()
				select {
				case err = <-failed:
				case <-time.After(50 * time.Microsecond): // ticks that pile up count as one
				}
			}
			require.Equal(t, c.code, status.Code(err))
			require.Equal(t, c.want, status.Convert(err).Message())
			g := f.service.Gauges()
			require.Zero(t, g.ProposalsPending)
			require.EqualValues(t, 1, g.ProposalsFailed)
		})
	}
}

// The leader neither answers nor closes its connections.
func TestRenewal_GoesToTheNextLeaderWithoutATimeout(t *testing.T) {
	f, asked := follow(t), make(chan struct{})
	f.renew = func(ctx context.Context, url string) (int64, error) {
		if url == "http://127.0.0.1:3" {
			return 60, nil
		}
		close(asked)
		<-ctx.Done()
		return 0, ctx.Err()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	renewed := make(chan error, 1)
	go func() {
		_, err := f.service.lessor.Renew(ctx, 7)
		renewed <- err
	}()
	<-asked
	f.heartbeat(3, 3)
	require.NoError(t, <-renewed)
}

// follower is a member that serves clients and follows member 2.
type follower struct {
	t        *testing.T
	replica  *replica.Replica
	service  *Service
	conn     *grpc.ClientConn
	proposed chan struct{} // holds something once a proposal was sent to the leader
	lost     chan bool     // holds something once the leader is not connected any more
	mixed    atomic.Bool   // another member runs upstream's etcd
	// renew answers a renewal that was forwarded to a peer URL.
	renew func(ctx context.Context, url string) (ttl int64, err error)
}

func follow(t *testing.T) *follower {
	t.Helper()
	f := &follower{t: t, proposed: make(chan struct{}, 1), lost: make(chan bool, 1)}
	members := []member.Member{
		{ID: 1, Name: "a", PeerURLs: []string{"http://127.0.0.1:1"}},
		{ID: 2, Name: "b", PeerURLs: []string{"http://127.0.0.1:2"}},
		{ID: 3, Name: "c", PeerURLs: []string{"http://127.0.0.1:3"}},
	}
	st, err := state.Open(state.Options{Data: datadir.Options{FS: vfs.NewMem(), Path: "data", Log: "data/log", Begin: datadir.NewCluster(1, members)}})
	require.NoError(t, err)
	d := st.Data
	node, err := raft.New(raft.Config{ID: 1, ElectionTicks: 1000, HeartbeatTicks: 1, Entries: d.Recovered.Entries, HardState: d.Recovered.HardState})
	require.NoError(t, err)
	answers, leases := NewAnswers(), lessor.NewClock(time.Second, func() time.Duration { return 0 })
	f.replica = replica.New(replica.Config{
		Node: node, Log: d.Log, State: st, OnAnswered: answers.Flush, Now: func() time.Duration { return 0 }, RequestTicks: 70, RetryTicks: 5, FirstRead: 1,
		Connected: func(uint64) bool { return len(f.lost) == 0 },
		Send: func(messages []*raftpb.Message) {
			for _, m := range messages {
				if m.GetType() == raftpb.MsgProp {
					select {
					case f.proposed <- struct{}{}:
					default:
					}
				}
			}
		},
	})
	s := New(Config{
		Machine: st, Replica: f.replica, Answers: answers, Users: access.NewUsers(), Leases: leases, Space: space.New(space.Options{FS: vfs.NewMem()}), MemberID: 1, FirstID: 1000,
		MaxRequestBytes: 1 << 20, MaxTxnOps: 128, RequestTimeout: time.Minute,
		Peers: Peers{Mixed: f.mixed.Load, Renew: func(ctx context.Context, urls []string, _ int64) (int64, error) { return f.renew(ctx, urls[0]) }},
	})
	f.service = s
	server, err := rpc.NewServer(rpc.Options{Methods: s.Methods(), NewState: access.NewConnState, Ended: s.Ended, OnBurstHandled: s.Kick})
	require.NoError(t, err)
	l, err := net.Listen("tcp", testmember.FreeAddress(t))
	require.NoError(t, err)
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	f.conn, err = grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, f.conn.Close())
		require.NoError(t, server.Close())
		require.ErrorIs(t, <-served, rpc.ErrServerClosed)
		require.NoError(t, f.replica.Close())
		s.Close()
		require.NoError(t, st.Close())
	})
	f.heartbeat(2, 2)
	return f
}

// heartbeat has a member lead in a term, and waits until that is known.
func (f *follower) heartbeat(from, term uint64) {
	f.t.Helper()
	f.replica.Tick() // it leads later than another member before
	require.NoError(f.t, f.replica.Deliver(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(from), To: proto.Uint64(1), Term: new(term)}))
	require.Eventually(f.t, func() bool { return f.replica.Status().Leader == from }, time.Minute, 100*time.Microsecond)
}
