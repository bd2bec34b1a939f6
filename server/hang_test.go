package server

import (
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

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// The other members elect a leader, which ends the lease in time. The client must not believe that it still has it.
func TestLease_IsNotRenewedByALeaderThatHangs(t *testing.T) {
	t.Parallel()
	var hanging atomic.Int64 // the index of a member, plus 1
	resume := make(chan struct{})
	envs := environments(3, defaultEnvironment())
	for i := range envs {
		envs[i].sending = func(send func([]*raftpb.Message)) func([]*raftpb.Message) {
			return func(messages []*raftpb.Message) { // runs on the raft loop
				if hanging.Load() == int64(i+1) {
					<-resume
				}
				send(messages)
			}
		}
	}
	members := startAllWith(t, steadyClusterOf(t, 3), envs)
	defer close(resume)
	i := leaderOf(t, members)
	lease, err := call[etcdserverpb.LeaseGrantResponse](t, dial(t, members[i]), "Lease/LeaseGrant", &etcdserverpb.LeaseGrantRequest{TTL: 3600})
	require.NoError(t, err)
	renew := func() error {
		_, err := members[i].service.RenewHere(t.Context(), lease.ID)
		return err
	}
	require.NoError(t, renew())

	hanging.Store(int64(i + 1))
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

// The raft loop of a sole member syncs the log itself, so a disk that hangs stops that loop.
func TestCalls_TimeOutWhileTheDiskHangs(t *testing.T) {
	t.Parallel()
	var hang atomic.Bool
	hanging, resume := make(chan struct{}), make(chan struct{})
	m := startWith(t, testConfig(t), onDisk(errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && filepath.Base(filepath.Dir(op.Path)) == "wal" && hang.CompareAndSwap(true, false) {
			close(hanging)
			<-resume
		}
		return nil
	}))))
	open := sync.OnceFunc(func() { close(resume) })
	defer open()
	conn := dial(t, m)
	require.NoError(t, put(t, conn, "before", 1))

	hang.Store(true)
	puts := make(chan error, 2)
	go func() { puts <- put(t, conn, "in the log", 1) }()
	<-hanging
	go func() { puts <- put(t, conn, "behind it", 1) }()
	for range cap(puts) {
		require.ErrorContains(t, <-puts, errs.Timeout.Error())
	}

	open()
	require.NoError(t, put(t, conn, "after", 1))
}
