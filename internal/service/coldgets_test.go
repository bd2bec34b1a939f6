package service

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"etcd.alt/api/authpb"
	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/rpc"
	testmember "etcd.alt/test/member"
)

const coldKeys = maxColdGroup + 4

// uncached is a file system on which each read that must not wait returns no bytes.
type uncached struct {
	vfs.FS
	queue                sync.RWMutex // while it is locked, such reads hang
	attempts, prefetches atomic.Int64
	onRead               atomic.Pointer[func()] // is called in the next read that waits
}

func (u *uncached) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := u.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return uncachedFile{f, u}, nil
}

type uncachedFile struct {
	vfs.File
	fs *uncached
}

func (f uncachedFile) InMemory(_, _ int64) bool {
	f.fs.attempts.Add(1)
	f.fs.queue.RLock()
	defer f.fs.queue.RUnlock()
	return false
}

func (f uncachedFile) Prefetch(int64, int64) error {
	f.fs.prefetches.Add(1)
	return nil
}

func (f uncachedFile) ReadAt(b []byte, offset int64) (int, error) {
	if do := f.fs.onRead.Swap(nil); do != nil {
		(*do)()
	}
	return f.File.ReadAt(b, offset)
}

// coldMember is a member without a cache and without ticks. Its flushed records count as being only on the disk. Each
// value equals its key.
type coldMember struct {
	*forgetful
	fs *uncached
}

func newColdMember(t *testing.T) coldMember {
	fs := &uncached{FS: vfs.NewMem()}
	m := coldMember{newForgetfulOn(t, fs, func(*Config) {}), fs}
	for i := range coldKeys {
		m.put(i)
	}
	require.NoError(t, m.service.c.Machine.Data.Store().Flush())
	return m
}

func (m coldMember) apply(r *pb.InternalRaftRequest) {
	data, err := r.MarshalVT()
	require.NoError(m.t, err)
	m.append(&raftpb.Entry{Data: data})
	require.Eventually(m.t, func() bool { return m.replica.Status().Applied == m.mu.last }, time.Minute, 100*time.Microsecond)
}

func (m coldMember) put(i int) {
	m.apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: fmt.Append(nil, i), Value: fmt.Append(nil, i)}})
}

func (m coldMember) get(conn *grpc.ClientConn, i int, serializable bool) error {
	ctx, cancel := context.WithTimeout(m.t.Context(), 30*time.Second)
	defer cancel()
	key, res := fmt.Sprint(i), &pb.RangeResponse{}
	err := conn.Invoke(ctx, "/etcdserverpb.KV/Range", &pb.RangeRequest{Key: []byte(key), Serializable: serializable}, res)
	if err == nil && (len(res.Kvs) != 1 || string(res.Kvs[0].Value) != key) {
		err = fmt.Errorf("key %s has the answer %v", key, res)
	}
	return err
}

// pauseWorkers makes jobs wait until w.start is called.
func pauseWorkers(w *workers) {
	w.stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.closed = false
}

// burst stops the getters, and gets all keys as one burst, each on a connection of its own. It returns when one group is
// queued and another one is open.
func (m coldMember) burst() <-chan error {
	t, w, cold := m.t, &m.service.getters, &m.service.c.Answers.cold
	pauseWorkers(w)
	server, err := rpc.NewServer(rpc.Options{Methods: m.service.Methods(), NewState: access.NewConnState, Ended: m.service.Ended})
	require.NoError(t, err)
	l, err := net.Listen("tcp", testmember.FreeAddress(t))
	require.NoError(t, err)
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	t.Cleanup(func() { server.Close(); <-served })

	results := make(chan error, coldKeys)
	for i := range coldKeys {
		conn, err := grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		require.NoError(t, err)
		t.Cleanup(func() { conn.Close() })
		go func() { results <- m.get(conn, i, true) }()
	}
	require.Eventually(t, func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		cold.mu.Lock()
		defer cold.mu.Unlock()
		open := cold.open.Load()
		return len(w.mu.jobs) == 1 && w.mu.others == maxColdGroup-1 && open != nil && len(open.calls) == coldKeys-maxColdGroup
	}, 30*time.Second, time.Millisecond)
	return results
}

func TestColdGets_StartWithoutATick(t *testing.T) {
	m := newColdMember(t)
	require.NoError(t, m.get(m.conn, 1, true))
	require.NoError(t, m.get(m.conn, 2, false))

	m = newColdMember(t)
	results := m.burst()
	m.service.c.Answers.Flush() // as after a barrier
	m.service.getters.start()
	for range coldKeys {
		require.NoError(t, <-results)
	}
}

func TestColdGets_WithSomeRecordsInMemory(t *testing.T) {
	m := newColdMember(t)
	results := m.burst()
	for i := 0; i < coldKeys; i += 2 {
		m.put(i)
	}
	w := &m.service.getters
	w.start()
	for range coldKeys {
		require.NoError(t, <-results)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	require.Zero(t, w.mu.others)
}

func TestColdGets_AreAuthorizedWhenTheyAreAnswered(t *testing.T) {
	m := newColdMember(t)
	results := m.burst()
	for i := range coldKeys {
		m.put(i)
	}
	m.apply(&pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: "root", Options: &authpb.UserAddOptions{NoPassword: true}}})
	m.apply(&pb.InternalRaftRequest{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}})
	m.apply(&pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}})
	m.service.getters.start()
	for range coldKeys {
		require.ErrorContains(t, <-results, errs.UserEmpty.Error())
	}
}

func TestColdGets_AllCallsOfARefusedGroupFail(t *testing.T) {
	m := newColdMember(t)
	results := m.burst()
	w := &m.service.getters
	w.mu.Lock()
	w.mu.others += maxWaitingCalls
	w.mu.Unlock()
	m.service.Kick()
	for range coldKeys - maxColdGroup {
		require.ErrorContains(t, <-results, errs.TooManyRequests.Error())
	}
	w.stop()
	for range maxColdGroup {
		require.ErrorContains(t, <-results, errs.Stopped.Error())
	}
}

func TestColdGets_SkipCallsThatHaveEnded(t *testing.T) {
	m := newColdMember(t)
	results := m.burst()
	group := m.service.c.Answers.cold.open.Swap(nil)
	for i := range coldKeys {
		m.put(i)
	}
	for _, c := range group.calls {
		fail(c, errs.Timeout)
	}
	group.answer()
	require.False(t, slices.ContainsFunc(m.service.Counts().Requests, func(c RequestCounts) bool { return c.Well }), "a range was served")
	m.service.getters.stop()
	for range coldKeys {
		require.Error(t, <-results)
	}
}

// With older kernels, a read that must not wait does not start the disk.
func TestColdGets_RequestAllRecordsAndWaitOnce(t *testing.T) {
	m := newColdMember(t)
	results := m.burst()
	require.Zero(t, m.fs.prefetches.Load(), "a request may block, so connections make none")
	group := m.service.c.Answers.cold.open.Swap(nil)
	var requested int64
	m.fs.onRead.Store(new(func() {
		requested = m.fs.prefetches.Load()
		for i := range coldKeys { // now all records are in memory
			m.put(i)
		}
	}))
	m.service.workers.stop() // the group must answer all its gets by itself
	group.answer()
	require.GreaterOrEqual(t, requested, int64(len(group.calls)))
	m.service.getters.start()
	for range coldKeys {
		require.NoError(t, <-results)
	}
}

func TestColdGets_DoNotBlockTheRaftLoop(t *testing.T) {
	m := newColdMember(t)
	m.fs.queue.Lock()
	resume := sync.OnceFunc(m.fs.queue.Unlock)
	defer resume()
	m.fs.attempts.Store(0)
	cold := make(chan error, 1)
	go func() { cold <- m.get(m.conn, 1, false) }()
	require.Eventually(t, func() bool { return m.fs.attempts.Load() > 0 }, 30*time.Second, time.Millisecond)

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	require.NoError(t, m.conn.Invoke(ctx, "/etcdserverpb.KV/Range", &pb.RangeRequest{Key: []byte("absent")}, &pb.RangeResponse{}))
	resume()
	require.NoError(t, <-cold)
}

func TestColdGets_DoNotWaitForTheWorkersOfLongReads(t *testing.T) {
	m := newColdMember(t)
	m.service.workers.stop()
	require.NoError(t, m.get(m.conn, 1, false))

	m.put(8)
	m.put(9)
	res := &pb.RangeResponse{}
	require.NoError(t, m.conn.Invoke(t.Context(), "/etcdserverpb.KV/Range", &pb.RangeRequest{Key: []byte("8"), RangeEnd: []byte("a")}, res))
	require.Len(t, res.Kvs, 2, "a small range that is in memory, but not in the cache")
}

func TestColdGets_KeepTheLimitOfTheOtherWorkers(t *testing.T) {
	m := newColdMember(t)
	w := &m.service.workers
	w.mu.Lock()
	w.mu.others += maxWaitingCalls
	w.mu.Unlock()
	err := m.conn.Invoke(t.Context(), "/etcdserverpb.KV/Range", &pb.RangeRequest{Key: []byte("8"), RangeEnd: []byte("a")}, &pb.RangeResponse{})
	require.ErrorContains(t, err, errs.TooManyRequests.Error())
}

func TestColdGets_LimitTheAttemptsOfAConnection(t *testing.T) {
	const gets = 3 * maxConnectionReads
	m := newColdMember(t)
	w := &m.service.getters
	for range 2 { // calls that have ended do not count
		pauseWorkers(w)
		m.fs.attempts.Store(0)
		results := make(chan error, gets)
		for i := range gets {
			go func() { results <- m.get(m.conn, i%coldKeys, true) }()
		}
		require.Eventually(t, func() bool {
			w.mu.Lock()
			defer w.mu.Unlock()
			return len(w.mu.jobs)+w.mu.others == gets
		}, 30*time.Second, time.Millisecond)
		require.EqualValues(t, maxConnectionReads, m.fs.attempts.Load())
		w.start()
		for range gets {
			require.NoError(t, <-results)
		}
	}
}
