package machine

import (
	"fmt"
	"runtime"
	"testing"
	"weak"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// emptyMachine returns a machine, and a function that applies one request to it.
func emptyMachine(t *testing.T) (*Machine, func(*etcdserverpb.InternalRaftRequest) *Result) {
	m := machineOn(t, disk.New())
	return m, func(r *etcdserverpb.InternalRaftRequest) *Result {
		a := answerTo(t, m, r)
		require.NoError(t, a.Err)
		return a.Result
	}
}

// machineOn returns an empty machine without a cache.
func machineOn(t *testing.T, fs vfs.FS) *Machine {
	s, err := store.Open(store.Options{FS: fs, Dir: "store"})
	require.NoError(t, err)
	t.Cleanup(func() { s.Close() })
	u, err := mvcc.Load(s, 1, 1)
	require.NoError(t, err)
	m, err := New(s, u, Options{MaxLearners: 1})
	require.NoError(t, err)
	return m
}

// answerTo applies a request as the next entry.
func answerTo(t *testing.T, m *Machine, r *etcdserverpb.InternalRaftRequest) Answer {
	index := m.View().Applied + 1
	r.Header = &etcdserverpb.RequestHeader{ID: index}
	data, err := r.MarshalVT()
	require.NoError(t, err)
	e, err := m.Apply([]*raftpb.Entry{{Index: new(index), Term: proto.Uint64(1), Data: data}}, func(uint64) bool { return true })
	require.NoError(t, err)
	return e.Answers[0]
}

// A physical compaction is done when its own records are deleted. Later compactions
// do not delay it.
func TestCompaction_IsNotDelayedByLaterOnes(t *testing.T) {
	m, apply := emptyMachine(t)
	put := func(i int) int64 {
		return apply(&etcdserverpb.InternalRaftRequest{Put: &etcdserverpb.PutRequest{Key: fmt.Appendf(nil, "%d", i%1000)}}).Revision
	}
	compact := func(at int64) <-chan struct{} {
		return apply(&etcdserverpb.InternalRaftRequest{Compaction: &etcdserverpb.CompactionRequest{Revision: at, Physical: true}}).Swept
	}
	for i := range 3000 {
		put(i)
	}
	swept := compact(put(0))
	for i := range 200 {
		_, err := m.Sweep()
		require.NoError(t, err)
		select {
		case <-swept:
			require.GreaterOrEqual(t, int(m.keys.Swept().Records), 2001, "the compaction is done too early")
			return
		default:
		}
		if i%2 == 0 { // a large keyspace takes many slices to hash
			compact(put(i))
		}
	}
	t.Fatal("the first compaction is not done")
}

// An idle member must not keep the index from before a sweep or a snapshot.
func TestMachine_KeepsNoOldView(t *testing.T) {
	m, apply := emptyMachine(t)
	apply(&etcdserverpb.InternalRaftRequest{Put: &etcdserverpb.PutRequest{Key: []byte("k")}})
	apply(&etcdserverpb.InternalRaftRequest{Compaction: &etcdserverpb.CompactionRequest{Revision: 2}})
	old := weak.Make(m.View().Keys)
	for m.SweepDue() {
		_, err := m.Sweep()
		require.NoError(t, err)
	}
	runtime.GC()
	require.True(t, old.Value() == nil, "after a sweep")

	result := weak.Make(apply(&etcdserverpb.InternalRaftRequest{Put: &etcdserverpb.PutRequest{Key: []byte("k")}}))
	other, _ := emptyMachine(t)
	loaded, err := Load(other.store, other.keys)
	require.NoError(t, err)
	m.Replace(loaded)
	runtime.GC()
	require.True(t, result.Value() == nil, "a result may have a listing of the replaced state")
	runtime.KeepAlive(m)
}

// While a later compaction waits, the slices after a large batch stay large until they have made up for it.
func TestSweep_KeepsUpWithLargeBatches(t *testing.T) {
	const compactions, puts, slices = 4, 20_000, 5
	m, apply := emptyMachine(t)
	m.keys.SkipHashes()
	var txn etcdserverpb.TxnRequest
	for i := range puts {
		put := &etcdserverpb.PutRequest{Key: fmt.Appendf(nil, "%05d", i)}
		txn.Success = append(txn.Success, &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: put}})
	}
	for range compactions {
		revision := apply(&etcdserverpb.InternalRaftRequest{Txn: &txn}).Revision
		for range slices {
			_, err := m.Sweep()
			require.NoError(t, err)
		}
		apply(&etcdserverpb.InternalRaftRequest{Compaction: &etcdserverpb.CompactionRequest{Revision: revision}})
	}
	require.GreaterOrEqual(t, int(m.keys.Swept().Compactions), compactions-2)
}
