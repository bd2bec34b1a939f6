package server

import (
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/lockpb"
)

// hangingLoops returns the environments of n members. After hang, the raft loop of one member waits for resume.
func hangingLoops(n int) (envs []environment, hang func(member int), resume func()) {
	var hanging atomic.Int64 // the index of a member, plus 1
	resumed := make(chan struct{})
	envs = environments(n, defaultEnvironment())
	for i := range envs {
		envs[i].sending = func(send func([]*raftpb.Message)) func([]*raftpb.Message) {
			return func(messages []*raftpb.Message) { // runs on the raft loop
				if hanging.Load() == int64(i+1) {
					<-resumed
				}
				send(messages)
			}
		}
	}
	return envs, func(member int) { hanging.Store(int64(member + 1)) }, func() { close(resumed) }
}

// The follower would miss a change of the leader. Each renewal would then wait for its timeout, and leases would expire.
func TestRequireLeader_EndsRenewalsWhileTheLoopHangs(t *testing.T) {
	t.Parallel()
	envs, hang, resume := hangingLoops(3)
	members := startAllWith(t, steadyClusterOf(t, 3), envs)
	defer resume()
	i := (leaderOf(t, members) + 1) % 3
	conn := dial(t, members[i])
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(t.Context(), "hasleader", "true"), 2*time.Minute)
	defer cancel()
	keepAlive := func() grpc.ClientStream {
		s, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/etcdserverpb.Lease/LeaseKeepAlive")
		require.NoError(t, err)
		_ = s.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: 1}) // RecvMsg returns the stream's error
		return s
	}
	earlier := keepAlive()
	require.NoError(t, earlier.RecvMsg(&etcdserverpb.LeaseKeepAliveResponse{}))

	hang(i)
	require.ErrorContains(t, earlier.RecvMsg(&etcdserverpb.LeaseKeepAliveResponse{}), errs.NoLeader.Error())
	require.ErrorContains(t, keepAlive().RecvMsg(&etcdserverpb.LeaseKeepAliveResponse{}), errs.NoLeader.Error())
}

// The other members elect a leader, which ends the lease in time. The client must not believe that it still has it.
func TestLease_IsNotRenewedByALeaderThatHangs(t *testing.T) {
	t.Parallel()
	envs, hang, resume := hangingLoops(3)
	members := startAllWith(t, steadyClusterOf(t, 3), envs)
	defer resume()
	i := leaderOf(t, members)
	lease, err := call[etcdserverpb.LeaseGrantResponse](t, dial(t, members[i]), "Lease/LeaseGrant", &etcdserverpb.LeaseGrantRequest{TTL: 3600})
	require.NoError(t, err)
	renew := func() error {
		_, err := members[i].service.RenewHere(t.Context(), lease.ID)
		return err
	}
	require.NoError(t, renew())

	hang(i)
	require.Eventually(t, func() bool { return renew() != nil }, time.Minute, 50*time.Millisecond)
	require.True(t, members[i].leads(), "the status of the member is outdated")
}

// A request over a range can take any time. Here it waits for the disk.
func TestRange_IsNotAppliedByTheRaftLoop(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	m := start(t, c)
	require.NoError(t, put(t, dial(t, m), "cold", 100))
	require.NoError(t, m.Close())
	fs := &gateFS{FS: vfs.Default, waited: make(chan struct{}, 1), suffix: ".seg"}
	m = startWith(t, c, onDisk(fs))
	conn := dial(t, m)

	fs.mu.Lock()
	open := sync.OnceFunc(fs.mu.Unlock)
	defer open()
	answered := make(chan error, 1)
	go func() {
		_, err := call[etcdserverpb.TxnResponse](t, conn, "KV/Txn", &etcdserverpb.TxnRequest{
			Compare: []*etcdserverpb.Compare{{Key: []byte("a"), RangeEnd: []byte("z"), Target: etcdserverpb.Compare_VALUE}},
			Success: []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: &etcdserverpb.PutRequest{Key: []byte("k")}}}},
		})
		answered <- err
	}()
	<-fs.waited
	before := m.replica.Ticks()
	require.Eventually(t, func() bool { return m.replica.Ticks() > before+2 }, time.Minute, 10*time.Millisecond)
	open()
	require.NoError(t, <-answered)
}

// The reply waits in memory, so the deleted record is not needed any more.
func TestCompact_DoesNotWaitForAnUnreadReply(t *testing.T) {
	t.Parallel()
	m := start(t, testConfig(t))
	defer m.Close()
	conn := dial(t, m)
	require.NoError(t, put(t, conn, "k", 200<<10))
	deaf, err := grpc.NewClient("passthrough:///"+m.ClientAddresses()[0].String(), grpc.WithTransportCredentials(plain()), grpc.WithStaticStreamWindowSize(64<<10))
	require.NoError(t, err)
	defer deaf.Close()
	stream, err := deaf.NewStream(t.Context(), &grpc.StreamDesc{}, "/etcdserverpb.KV/DeleteRange")
	require.NoError(t, err)
	require.NoError(t, stream.SendMsg(&etcdserverpb.DeleteRangeRequest{Key: []byte("k"), PrevKv: true}))
	_, err = stream.Header()
	require.NoError(t, err)

	require.NoError(t, put(t, conn, "other", 1))
	_, err = call[etcdserverpb.CompactionResponse](t, conn, "KV/Compact", &etcdserverpb.CompactionRequest{Revision: m.state.View().Keys.Revision, Physical: true})
	require.NoError(t, err)
}

// hangingLog is a disk on which one sync of the raft log hangs, after a call of hang.
type hangingLog struct {
	vfs.FS
	armed   atomic.Bool
	reached chan struct{} // closed when the sync hangs
	resume  func()
}

func newHangingLog() *hangingLog {
	resumed := make(chan struct{})
	h := &hangingLog{reached: make(chan struct{}), resume: sync.OnceFunc(func() { close(resumed) })}
	h.FS = errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && filepath.Base(filepath.Dir(op.Path)) == "wal" && h.armed.CompareAndSwap(true, false) {
			close(h.reached)
			<-resumed
		}
		return nil
	}))
	return h
}

func (h *hangingLog) hang() { h.armed.Store(true) }

// The raft loop of a sole member syncs the log itself, so a disk that hangs stops that loop.
func TestCalls_TimeOutWhileTheDiskHangs(t *testing.T) {
	t.Parallel()
	disk := newHangingLog()
	defer disk.resume()
	m := startWith(t, testConfig(t), onDisk(disk.FS))
	conn := dial(t, m)
	require.NoError(t, put(t, conn, "before", 1))

	disk.hang()
	puts := make(chan error, 2)
	go func() { puts <- put(t, conn, "in the log", 1) }()
	<-disk.reached
	go func() { puts <- put(t, conn, "behind it", 1) }()
	for range cap(puts) {
		require.ErrorContains(t, <-puts, errs.Timeout.Error())
	}
	require.Never(t, m.replica.Stalled, 500*time.Millisecond, 10*time.Millisecond, "the clients have no other member")

	disk.resume()
	require.NoError(t, put(t, conn, "after", 1))
}

// The member transfers its leadership, and knows the next leader. But its watchers would get no event for as long as the disk hangs.
func TestRequireLeader_FailsWhileTheDiskHangs(t *testing.T) {
	t.Parallel()
	envs := environments(3, defaultEnvironment())
	disks := []*hangingLog{newHangingLog(), newHangingLog(), newHangingLog()}
	for i, disk := range disks {
		envs[i].fs = disk.FS
		defer disk.resume()
	}
	members := startAllWith(t, steadyClusterOf(t, 3), envs)
	i := leaderOf(t, members)
	conn := dial(t, members[i])
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(t.Context(), "hasleader", "true"), 2*time.Minute)
	defer cancel()
	get := func() error {
		return conn.Invoke(ctx, "/etcdserverpb.KV/Range", &etcdserverpb.RangeRequest{Key: []byte("k"), Serializable: true}, &etcdserverpb.RangeResponse{})
	}
	watch, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/etcdserverpb.Watch/Watch")
	require.NoError(t, err)
	create := &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: &etcdserverpb.WatchCreateRequest{Key: []byte("k")}}
	require.NoError(t, watch.SendMsg(&etcdserverpb.WatchRequest{RequestUnion: create}))
	require.NoError(t, watch.RecvMsg(&etcdserverpb.WatchResponse{}))
	lease, err := call[etcdserverpb.LeaseGrantResponse](t, conn, "Lease/LeaseGrant", &etcdserverpb.LeaseGrantRequest{TTL: 3600})
	require.NoError(t, err)
	keepAlive := func() grpc.ClientStream {
		s, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/etcdserverpb.Lease/LeaseKeepAlive")
		require.NoError(t, err)
		return s
	}
	earlier := keepAlive()
	require.NoError(t, put(t, conn, "lock/holder", 1))
	locked := make(chan error, 1)
	go func() {
		locked <- conn.Invoke(ctx, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("lock"), Lease: lease.ID}, &lockpb.LockResponse{})
	}()
	require.Eventually(t, func() bool { return members[i].state.Watch.Stats().Streams == 2 }, time.Minute, time.Millisecond, "Lock waits for the holder")

	disks[i].hang()
	require.NoError(t, put(t, dial(t, members[(i+1)%3]), "k", 1))
	require.ErrorContains(t, watch.RecvMsg(&etcdserverpb.WatchResponse{}), errs.NoLeader.Error())
	require.ErrorContains(t, <-locked, errs.NoLeader.Error()) // the streams of renewals are checked at the same moment
	require.ErrorContains(t, get(), errs.NoLeader.Error())
	require.True(t, members[i].service.HasLeader())
	for _, s := range []grpc.ClientStream{earlier, keepAlive()} {
		var renewed etcdserverpb.LeaseKeepAliveResponse
		require.NoError(t, s.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: lease.ID}))
		require.NoError(t, s.RecvMsg(&renewed))
		require.EqualValues(t, 3600, renewed.TTL)
	}

	disks[i].resume()
	require.Eventually(t, func() bool { return get() == nil }, time.Minute, 10*time.Millisecond)
}
