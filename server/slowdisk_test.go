package server

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/protobuf/types/known/emptypb"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/segment"
)

// gateFS is a disk with tables that cannot be read while the gate is closed.
type gateFS struct {
	vfs.FS
	mu     sync.RWMutex  // held for writing while the gate is closed
	suffix string        // of the files behind the gate
	waited chan struct{} // of capacity 1; gets a value when a read waits
}

type gateFile struct {
	vfs.File
	fs *gateFS
}

func (fs *gateFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, opts...)
	if err != nil || !strings.HasSuffix(name, fs.suffix) {
		return f, err
	}
	return &gateFile{f, fs}, nil
}

// Unwrap implements vfs.FS.
func (fs *gateFS) Unwrap() vfs.FS { return fs.FS }

// Fd hides the file from reads that take from the memory of the kernel only.
func (f *gateFile) Fd() uintptr { return vfs.InvalidFd }

func (f *gateFile) ReadAt(p []byte, off int64) (int, error) {
	if !f.fs.mu.TryRLock() {
		select {
		case f.fs.waited <- struct{}{}:
		default:
		}
		f.fs.mu.RLock()
	}
	defer f.fs.mu.RUnlock()
	return f.File.ReadAt(p, off)
}

// While the read of one value waits for the disk, the other calls of its connection
// go on: reads of cached keys, counts, and writes.
func TestSlowDisk_DelaysNoOtherCalls(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	m := start(t, c)
	conn := dial(t, m)
	const n = 500
	key := func(i int) []byte { return fmt.Appendf(nil, "k%03d", i) }
	value := make([]byte, 4<<10)
	for i := range n { // far enough from each other not to share a block
		for j := range value {
			value[j] = byte(rand.Uint32())
		}
		_, err := call[etcdserverpb.PutResponse](t, conn, "KV/Put", &etcdserverpb.PutRequest{Key: key(i), Value: value})
		require.NoError(t, err)
	}
	require.NoError(t, m.Close())

	fs := &gateFS{FS: vfs.Default, waited: make(chan struct{}, 1)}
	m, err := startIn(t.Context(), onDisk(fs), c, zap.NewNop())
	require.NoError(t, err)
	defer func() { require.NoError(t, m.Close()) }()
	conn = dial(t, m)
	get := func(i int) error {
		res, err := call[etcdserverpb.RangeResponse](t, conn, "KV/Range", &etcdserverpb.RangeRequest{Key: key(i)})
		if err == nil && len(res.Kvs) != 1 {
			err = fmt.Errorf("%d keys", len(res.Kvs))
		}
		return err
	}
	require.NoError(t, get(0)) // the value is cached from now on
	fs.mu.Lock()
	open := sync.OnceFunc(fs.mu.Unlock)
	defer open() // after a failed assertion, Close would wait for the gate
	cold := make(chan error, 1)
	onDisk := false
	for i := n - 1; i > 0 && !onDisk; i-- { // the last values may be in memory
		go func() { cold <- get(i) }()
		select {
		case <-fs.waited:
			select {
			case err := <-cold: // the store itself has read something
				require.NoError(t, err)
			case <-time.After(time.Second):
				onDisk = true
			}
		case err := <-cold:
			require.NoError(t, err)
		}
	}
	require.True(t, onDisk)
	for i := range 100 {
		require.NoError(t, get(0))
		require.NoError(t, put(t, conn, fmt.Sprint("new", i), 10))
		_, err := call[etcdserverpb.RangeResponse](t, conn, "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true})
		require.NoError(t, err)
	}
	require.Empty(t, cold)
	open()
	require.NoError(t, <-cold)
}

// After a flush the raft loop needs the durable index, to shorten the log. It must not read a table for that.
func TestSlowDisk_FlushDelaysNoCalls(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	fs := &gateFS{FS: vfs.Default, suffix: ".sst", waited: make(chan struct{}, 1)}
	m, err := startIn(t.Context(), onDisk(fs), c, zap.NewNop())
	require.NoError(t, err)
	defer func() { require.NoError(t, m.Close()) }()
	conn := dial(t, m)
	require.NoError(t, put(t, conn, "before", 10))

	fs.mu.Lock()
	defer fs.mu.Unlock()
	require.NoError(t, m.state.Data.Store().Flush())
	m.replica.Tick()
	for range 2 { // the first put may be in the same turn as the tick
		require.NoError(t, put(t, conn, "after", 10))
	}
}

// withHangingRead returns a member with a key that is only on the disk. Reads of its value wait until open is called.
func withHangingRead(t *testing.T, key string) (m *Member, fs *gateFS, open func()) {
	c := testConfig(t)
	m = start(t, c)
	require.NoError(t, put(t, dial(t, m), key, 10))
	require.NoError(t, m.Close())

	fs = &gateFS{FS: vfs.Default, suffix: segment.Suffix, waited: make(chan struct{}, 1)}
	m = startWith(t, c, onDisk(fs))
	fs.mu.Lock()
	return m, fs, sync.OnceFunc(fs.mu.Unlock)
}

// A write may need a value from the disk. Meanwhile the raft loop must run, or a leader would send no heartbeats.
func TestSlowDisk_ReadOfAWriteDoesNotBlockRaft(t *testing.T) {
	t.Parallel()
	key := []byte("cold")
	putIf := func(target etcdserverpb.Compare_CompareTarget, otherwise ...*etcdserverpb.RequestOp) *etcdserverpb.TxnRequest {
		return &etcdserverpb.TxnRequest{
			Compare: []*etcdserverpb.Compare{{Key: key, Target: target}},
			Success: []*etcdserverpb.RequestOp{putOp(&etcdserverpb.PutRequest{Key: key})},
			Failure: otherwise,
		}
	}
	for name, write := range map[string]struct {
		method  string
		request any
	}{
		"prev_kv":        {"KV/Put", &etcdserverpb.PutRequest{Key: key, PrevKv: true}},
		"ignore_value":   {"KV/Put", &etcdserverpb.PutRequest{Key: key, IgnoreValue: true}},
		"delete":         {"KV/DeleteRange", &etcdserverpb.DeleteRangeRequest{Key: key, PrevKv: true}},
		"compared value": {"KV/Txn", putIf(etcdserverpb.Compare_VALUE)},
		"conflict":       {"KV/Txn", putIf(etcdserverpb.Compare_VERSION, rangeOp(&etcdserverpb.RangeRequest{Key: key}))},
	} {
		t.Run(name, func(t *testing.T) {
			m, fs, open := withHangingRead(t, string(key))
			defer open()
			conn := dial(t, m)
			answered := make(chan error, 2)
			go func() {
				_, err := call[emptypb.Empty](t, conn, write.method, write.request)
				answered <- err
			}()
			select {
			case <-fs.waited:
			case err := <-answered:
				t.Fatalf("the write has not read the disk; error: %v", err)
			}
			go func() { answered <- put(t, conn, "later", 10) }()
			require.Eventually(t, func() bool {
				s := m.replica.Status()
				return s.Commit >= s.Applied+2
			}, 5*time.Second, time.Millisecond, "the later put is committed")
			require.NotZero(t, m.state.RunningRead())
			open()
			require.NoError(t, <-answered)
			require.NoError(t, <-answered)
			require.Zero(t, m.state.RunningRead())
		})
	}
}

// The leader still sends heartbeats, so no election replaces it. It must not wait as long as for a very large request.
func TestSlowDisk_LeaderLeavesIfTheReadOfAWriteHangs(t *testing.T) {
	t.Parallel()
	configs := clusterOf(t, 3)
	members := startAll(t, configs)
	require.NoError(t, put(t, dial(t, members[leaderOf(t, members)]), "cold", 10))
	for _, m := range members {
		_, err := call[etcdserverpb.RangeResponse](t, dial(t, m), "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("cold")})
		require.NoError(t, err) // the member has applied the put
	}
	var disks []*gateFS
	var envs []environment
	for i, m := range members {
		require.NoError(t, m.Close())
		disks = append(disks, &gateFS{FS: vfs.Default, suffix: segment.Suffix, waited: make(chan struct{}, 1)})
		envs = append(envs, onDisk(disks[i]))
	}
	members = startAllWith(t, configs, envs)
	i := leaderOf(t, members)
	conn := dial(t, members[i])

	var client sync.WaitGroup
	defer client.Wait()
	disks[i].mu.Lock()
	defer disks[i].mu.Unlock()
	client.Go(func() { // the call times out
		_, _ = call[etcdserverpb.PutResponse](t, conn, "KV/Put", &etcdserverpb.PutRequest{Key: []byte("cold"), PrevKv: true})
	})
	timeout := requestTimeout + 2*configs[i].ElectionTimeout
	require.Eventually(t, func() bool { return members[i].replica.Stalled() && !members[i].leads() }, 6*timeout, 10*time.Millisecond)
	require.False(t, members[i].replica.Blocked(), "its raft loop runs")
	require.NoError(t, put(t, dial(t, members[leaderOf(t, members)]), "later", 10))
}

// A compaction reads records for its hash. While it waits for the disk, writes go on. A comparison of members waits for that
// hash, and does not read the records again.
func TestSlowDisk_CompactionDelaysNoWrites(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	m := start(t, c)
	conn := dial(t, m)
	const n = 100
	for range n {
		require.NoError(t, put(t, conn, "replaced", 4<<10))
	}
	require.NoError(t, m.Close())

	fs := &gateFS{FS: vfs.Default, suffix: segment.Suffix, waited: make(chan struct{}, 1)}
	m, err := startIn(t.Context(), onDisk(fs), c, zap.NewNop())
	require.NoError(t, err)
	defer func() { require.NoError(t, m.Close()) }()
	conn = dial(t, m)
	fs.mu.Lock()
	open := sync.OnceFunc(fs.mu.Unlock)
	defer open()
	compacted := make(chan error, 1)
	go func() {
		_, err := call[etcdserverpb.CompactionResponse](t, conn, "KV/Compact", &etcdserverpb.CompactionRequest{Revision: n, Physical: true})
		compacted <- err
	}()
	select {
	case <-fs.waited:
	case err := <-compacted:
		t.Fatalf("the compaction has not read the disk; error: %v", err)
	}
	for i := range 100 {
		require.NoError(t, put(t, conn, fmt.Sprint("new", i), 10))
	}
	require.Empty(t, compacted)

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	compared := make(chan error, 1)
	go func() {
		_, _, err := m.service.HashKV(ctx, n)
		compared <- err
	}()
	select {
	case err := <-compared:
		require.ErrorIs(t, err, context.DeadlineExceeded)
	case <-time.After(10 * time.Second):
		t.Fatal("the comparison waits for the disk")
	}
	open()
	h, _, err := m.service.HashKV(t.Context(), n)
	require.NoError(t, err)
	require.EqualValues(t, -1, h.Compacted, "the hash is from before the compaction")
	require.NoError(t, <-compacted)
}

// The read barrier of the only voter does not wait for its stages.
func TestSlowDisk_OnlyVoterIsUnhealthyWhileItsWritesHang(t *testing.T) {
	t.Parallel()
	m, _, open := withHangingRead(t, "cold")
	defer open()
	conn := dial(t, m)
	_, err := call[emptypb.Empty](t, conn, "KV/Put", &etcdserverpb.PutRequest{Key: []byte("cold"), PrevKv: true})
	require.ErrorContains(t, err, "request timed out")
	require.Eventually(t, func() bool {
		err := m.health.LinearizableRead(t.Context())
		return err != nil && strings.Contains(err.Error(), "check the disk")
	}, time.Minute, 10*time.Millisecond)
	open()
	require.Eventually(t, func() bool { return m.health.LinearizableRead(t.Context()) == nil }, time.Minute, 10*time.Millisecond)
}
