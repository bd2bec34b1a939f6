package server

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/api/electionpb"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/lockpb"
	"etcd.alt/test/member"
)

// invoke is like call, for services of other packages.
func invoke[R any](t *testing.T, conn *grpc.ClientConn, path string, req any) (*R, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	res := new(R)
	return res, conn.Invoke(ctx, path, req, res)
}

func grant(t *testing.T, conn *grpc.ClientConn, ttl int64) int64 {
	t.Helper()
	r, err := call[etcdserverpb.LeaseGrantResponse](t, conn, "Lease/LeaseGrant", &etcdserverpb.LeaseGrantRequest{TTL: ttl})
	require.NoError(t, err)
	return r.ID
}

// The first of many keys is looked up after the entry is applied, not by the raft loop.
func TestLock_WithALongQueue(t *testing.T) {
	conn := dial(t, start(t, testConfig(t)))
	lock := &lockpb.LockRequest{Name: []byte("l"), Lease: grant(t, conn, 600)}
	first, err := invoke[lockpb.LockResponse](t, conn, "/v3lockpb.Lock/Lock", lock)
	require.NoError(t, err)
	for i := range 8 {
		txn := &etcdserverpb.TxnRequest{}
		for j := range 100 {
			put := &etcdserverpb.PutRequest{Key: fmt.Appendf(nil, "l/%d-%d", i, j)}
			txn.Success = append(txn.Success, &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: put}})
		}
		_, err := call[etcdserverpb.TxnResponse](t, conn, "KV/Txn", txn)
		require.NoError(t, err)
	}
	again, err := invoke[lockpb.LockResponse](t, conn, "/v3lockpb.Lock/Lock", lock)
	require.NoError(t, err)
	require.Equal(t, first.Key, again.Key)
}

func TestLock(t *testing.T) {
	conn := dial(t, start(t, testConfig(t)))
	one, two := grant(t, conn, 60), grant(t, conn, 60)
	first, err := invoke[lockpb.LockResponse](t, conn, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l"), Lease: one})
	require.NoError(t, err)
	require.Equal(t, fmt.Sprintf("l/%x", one), string(first.Key))
	require.NotZero(t, first.Header.ClusterId)
	require.NotZero(t, first.Header.Revision)

	got := make(chan *lockpb.LockResponse, 1)
	go func() {
		r, err := invoke[lockpb.LockResponse](t, conn, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l"), Lease: two})
		if err == nil {
			got <- r
		}
		close(got)
	}()
	queued := func(n int64) func() bool {
		return func() bool {
			r, err := call[etcdserverpb.RangeResponse](t, conn, "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("l/"), RangeEnd: []byte("l0"), CountOnly: true})
			return err == nil && r.Count == n
		}
	}
	require.Eventually(t, queued(2), time.Minute, 5*time.Millisecond)

	// A cancelled call leaves the queue.
	ctx, cancel := context.WithCancel(t.Context())
	gone := make(chan error, 1)
	go func() {
		gone <- conn.Invoke(ctx, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l"), Lease: grant(t, conn, 60)}, &lockpb.LockResponse{})
	}()
	require.Eventually(t, queued(3), time.Minute, 5*time.Millisecond)
	cancel()
	require.Equal(t, codes.Canceled, status.Code(<-gone))
	require.Eventually(t, queued(2), time.Minute, 5*time.Millisecond)

	_, err = invoke[lockpb.UnlockResponse](t, conn, "/v3lockpb.Lock/Unlock", &lockpb.UnlockRequest{Key: first.Key})
	require.NoError(t, err)
	second := <-got
	require.NotNil(t, second)
	require.Equal(t, fmt.Sprintf("l/%x", two), string(second.Key))
	_, err = invoke[lockpb.UnlockResponse](t, conn, "/v3lockpb.Lock/Unlock", &lockpb.UnlockRequest{Key: first.Key})
	require.NoError(t, err, "a lock that is not held can be unlocked")

	_, err = invoke[lockpb.LockResponse](t, conn, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l"), Lease: 4711})
	require.Equal(t, status.Error(codes.Unknown, "etcdserver: requested lease not found").Error(), err.Error())
}

// If the lease of a waiting call ends, the call does not get the lock.
func TestALockWhoseLeaseEndsWhileItWaits(t *testing.T) {
	conn := dial(t, start(t, testConfig(t)))
	first, err := invoke[lockpb.LockResponse](t, conn, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l")})
	require.NoError(t, err, "without a lease the member grants one")
	short := grant(t, conn, 60)
	failed := make(chan error, 1)
	go func() {
		_, err := invoke[lockpb.LockResponse](t, conn, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l"), Lease: short})
		failed <- err
	}()
	own := &etcdserverpb.RangeRequest{Key: fmt.Appendf(nil, "l/%x", short)}
	require.Eventually(t, func() bool {
		r, err := call[etcdserverpb.RangeResponse](t, conn, "KV/Range", own)
		return err == nil && r.Count == 1
	}, time.Minute, 5*time.Millisecond)
	_, err = call[etcdserverpb.LeaseRevokeResponse](t, conn, "Lease/LeaseRevoke", &etcdserverpb.LeaseRevokeRequest{ID: short})
	require.NoError(t, err)
	_, err = invoke[lockpb.UnlockResponse](t, conn, "/v3lockpb.Lock/Unlock", &lockpb.UnlockRequest{Key: first.Key})
	require.NoError(t, err)
	require.Equal(t, status.Error(codes.Unknown, "mutex: session is expired").Error(), (<-failed).Error())
}

func TestElections(t *testing.T) {
	m := start(t, testConfig(t))
	conn := dial(t, m)
	name := []byte("e")
	_, err := invoke[electionpb.LeaderResponse](t, conn, "/v3electionpb.Election/Leader", &electionpb.LeaderRequest{Name: name})
	require.Equal(t, status.Error(codes.Unknown, "election: no leader").Error(), err.Error())
	_, err = invoke[electionpb.ProclaimResponse](t, conn, "/v3electionpb.Election/Proclaim", &electionpb.ProclaimRequest{})
	require.Equal(t, status.Error(codes.Unknown, `"leader" field must be provided`).Error(), err.Error())
	_, err = invoke[electionpb.ResignResponse](t, conn, "/v3electionpb.Election/Resign", &electionpb.ResignRequest{})
	require.Equal(t, status.Error(codes.Unknown, `"leader" field must be provided`).Error(), err.Error())

	stream, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/v3electionpb.Election/Observe")
	require.NoError(t, err)
	require.NoError(t, stream.SendMsg(&electionpb.LeaderRequest{Name: name}))
	require.NoError(t, stream.CloseSend())
	saw := func(want string) {
		t.Helper()
		var r electionpb.LeaderResponse
		require.NoError(t, stream.RecvMsg(&r))
		require.Equal(t, want, string(r.Kv.Value))
		require.GreaterOrEqual(t, r.Header.Revision, r.Kv.ModRevision)
	}

	one, two := grant(t, conn, 60), grant(t, conn, 60)
	first, err := invoke[electionpb.CampaignResponse](t, conn, "/v3electionpb.Election/Campaign", &electionpb.CampaignRequest{Name: name, Lease: one, Value: []byte("a")})
	require.NoError(t, err)
	require.Equal(t, fmt.Sprintf("e/%x", one), string(first.Leader.Key))
	require.Equal(t, one, first.Leader.Lease)
	require.Equal(t, first.Header.Revision, first.Leader.Rev)
	saw("a")
	won := make(chan *electionpb.CampaignResponse, 1)
	go func() {
		r, err := invoke[electionpb.CampaignResponse](t, conn, "/v3electionpb.Election/Campaign", &electionpb.CampaignRequest{Name: name, Lease: two, Value: []byte("b")})
		if err == nil {
			won <- r
		}
		close(won)
	}()
	_, err = invoke[electionpb.ProclaimResponse](t, conn, "/v3electionpb.Election/Proclaim", &electionpb.ProclaimRequest{Leader: first.Leader, Value: []byte("a2")})
	require.NoError(t, err)
	saw("a2")
	led, err := invoke[electionpb.LeaderResponse](t, conn, "/v3electionpb.Election/Leader", &electionpb.LeaderRequest{Name: name})
	require.NoError(t, err)
	require.Equal(t, "a2", string(led.Kv.Value))
	require.Equal(t, first.Leader.Rev, led.Kv.CreateRevision)

	_, err = call[etcdserverpb.LeaseRevokeResponse](t, conn, "Lease/LeaseRevoke", &etcdserverpb.LeaseRevokeRequest{ID: one})
	require.NoError(t, err)
	second := <-won
	require.NotNil(t, second)
	saw("b")
	_, err = invoke[electionpb.ProclaimResponse](t, conn, "/v3electionpb.Election/Proclaim", &electionpb.ProclaimRequest{Leader: first.Leader, Value: []byte("late")})
	require.Equal(t, status.Error(codes.Unknown, "election: not leader").Error(), err.Error())
	_, err = invoke[electionpb.ResignResponse](t, conn, "/v3electionpb.Election/Resign", &electionpb.ResignRequest{Leader: second.Leader})
	require.NoError(t, err)

	// A member that stops does not wait for observers.
	took := member.Stopwatch(t)
	require.NoError(t, m.Close())
	require.Less(t, took(), drainTimeout)
	err = stream.RecvMsg(&electionpb.LeaderResponse{})
	require.Error(t, err)
	require.NotEqual(t, io.EOF, err)
}

// A cancelled call of Lock may still write its key. A member that stops waits for
// that, because the clean-up reads the store.
func TestAMemberThatStopsWaitsForItsLocks(t *testing.T) {
	configs := steadyClusterOf(t, 2)
	members := startAll(t, configs)
	at := leaderOf(t, members)
	conn := dial(t, members[at])
	lease := grant(t, conn, 60)
	require.NoError(t, members[1-at].Close()) // no put is committed any more
	ctx, cancel := context.WithCancel(t.Context())
	const calls = 200
	failed := make(chan error, calls)
	for i := range calls {
		go func() {
			failed <- conn.Invoke(ctx, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: fmt.Append(nil, i), Lease: lease}, &lockpb.LockResponse{})
		}()
	}
	require.Eventually(t, func() bool { return outliving() == calls }, time.Minute, 10*time.Millisecond)
	cancel()
	for range calls {
		require.Equal(t, codes.Canceled, status.Code(<-failed))
	}
	require.Equal(t, calls, outliving())
	require.NoError(t, members[at].Close())
	require.Zero(t, outliving())
}

// outliving returns the number of goroutines that write the key of a lock. Its caller must not be a parallel test.
func outliving() int {
	stacks := make([]byte, 16<<20)
	n := 0
	for one := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if strings.Contains(one, "recipe.writeKey(") {
			n++
		}
	}
	return n
}

// A waiting call fails while the quorum is lost. Its key must not own the lock later.
func TestLock_LeavesTheQueueWhenTheQuorumIsBack(t *testing.T) {
	t.Parallel() // the test mostly waits
	configs := clusterOf(t, 2)
	members := startAll(t, configs)
	conn := dial(t, members[0])
	_, err := invoke[lockpb.LockResponse](t, conn, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l"), Lease: grant(t, conn, 3600)})
	require.NoError(t, err)
	waiter, failed := &lockpb.LockRequest{Name: []byte("l"), Lease: grant(t, conn, 3600)}, make(chan error, 1)
	go func() {
		failed <- conn.Invoke(metadata.AppendToOutgoingContext(t.Context(), "hasleader", "true"), "/v3lockpb.Lock/Lock", waiter, &lockpb.LockResponse{})
	}()
	require.Eventually(t, lockHasKeys(t, conn, 2), time.Minute, 10*time.Millisecond)

	require.NoError(t, members[1].Close())
	require.Equal(t, codes.Unavailable, status.Code(<-failed))
	// Proposals end in order, so the first deletion has timed out when this write has.
	require.Equal(t, codes.Unavailable, status.Code(put(t, conn, "k", 1)))
	start(t, configs[1])
	require.Eventually(t, lockHasKeys(t, conn, 1), time.Minute, 10*time.Millisecond)
}

// lockHasKeys returns a condition: the lock "l" has n keys.
func lockHasKeys(t *testing.T, conn *grpc.ClientConn, n int64) func() bool {
	return func() bool {
		r, err := call[etcdserverpb.RangeResponse](t, conn, "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("l/"), RangeEnd: []byte("l0")})
		return err == nil && r.Count == n
	}
}

func TestLock_LeavesTheQueueAfterTheAlarmCorrupt(t *testing.T) {
	t.Parallel()
	m := start(t, testConfig(t))
	conn := dial(t, m)
	_, err := invoke[lockpb.LockResponse](t, conn, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l"), Lease: grant(t, conn, 3600)})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go conn.Invoke(ctx, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l"), Lease: grant(t, conn, 3600)}, &lockpb.LockResponse{})
	require.Eventually(t, lockHasKeys(t, conn, 2), time.Minute, 10*time.Millisecond)

	require.NoError(t, m.raiseCorrupt(t.Context(), 1))
	before := m.state.View().Applied
	cancel()
	require.Eventually(t, func() bool { return m.state.View().Applied > before }, time.Minute, time.Millisecond, "the deletion is refused")
	alarms(t, conn, &etcdserverpb.AlarmRequest{Action: etcdserverpb.AlarmRequest_DEACTIVATE, MemberID: 1, Alarm: etcdserverpb.AlarmType_CORRUPT})
	require.Eventually(t, lockHasKeys(t, conn, 1), time.Minute, 10*time.Millisecond)
}
