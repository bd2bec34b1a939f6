package machine

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/test/colddisk"
)

// coldKeys is more than two windows.
const coldKeys = 300

type request = pb.InternalRaftRequest

func coldKey(i int) []byte { return fmt.Appendf(nil, "k%03d", i) }

func forColdKeys[T any](of func(key []byte) T) (list []T) {
	for i := range coldKeys {
		list = append(list, of(coldKey(i)))
	}
	return list
}

// applyAll applies requests as one batch.
func applyAll(t *testing.T, m *Machine, wanted bool, requests ...*request) *Effects {
	var entries []*raftpb.Entry
	for i, r := range requests {
		r.ID = m.View().Applied + 1 + uint64(i)
		data, err := r.MarshalVT()
		require.NoError(t, err)
		entries = append(entries, &raftpb.Entry{Index: new(r.ID), Term: new(uint64(1)), Data: data})
	}
	e, err := m.Apply(entries, func(uint64) bool { return wanted })
	require.NoError(t, err)
	require.Equal(t, len(entries), e.Entries)
	return e
}

// coldMachine returns a machine without a cache. Each of its cold keys is its own value, and has a page of its own.
func coldMachine(t *testing.T) (*Machine, *colddisk.FS) {
	fs := colddisk.New(vfs.NewMem())
	m := machineOn(t, fs)
	for i := range coldKeys {
		key := coldKey(i * 7 % coldKeys)
		filler := &request{Put: &pb.PutRequest{Key: []byte("filler"), Value: make([]byte, 6<<10)}}
		applyAll(t, m, false, &request{Put: &pb.PutRequest{Key: key, Value: key}}, filler, filler)
	}
	require.NoError(t, m.store.Flush())
	return m, fs
}

func hasValue(key []byte) *pb.Compare {
	return &pb.Compare{Key: key, Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: key}}
}

// ifVersion returns a transaction that puts a key if it has a version, and otherwise gets it.
func ifVersion(key []byte, version int64) *request {
	return &request{Txn: &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, TargetUnion: &pb.Compare_Version{Version: version}}},
		Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: key})},
		Failure: []*pb.RequestOp{rangeOp(string(key), 0)},
	}}
}

func TestReadAhead_BatchWaitsOnceForManyRecords(t *testing.T) {
	from, to := coldKey(0), coldKey(coldKeys)
	for name, batch := range map[string][]*request{
		"puts with prev_kv":      forColdKeys(func(k []byte) *request { return &request{Put: &pb.PutRequest{Key: k, PrevKv: true}} }),
		"puts with ignore_value": forColdKeys(func(k []byte) *request { return &request{Put: &pb.PutRequest{Key: k, IgnoreValue: true}} }),
		"deletes with prev_kv":   forColdKeys(func(k []byte) *request { return &request{DeleteRange: &pb.DeleteRangeRequest{Key: k, PrevKv: true}} }),
		"conflicts":              forColdKeys(func(k []byte) *request { return ifVersion(k, 0) }),
		"compare and swap":       forColdKeys(func(k []byte) *request { return &request{Txn: &pb.TxnRequest{Compare: []*pb.Compare{hasValue(k)}}} }),
		"many comparisons":       {{Txn: &pb.TxnRequest{Compare: forColdKeys(hasValue)}}},
		"many gets":              {txnOf(forColdKeys(func(k []byte) *pb.RequestOp { return rangeOp(string(k), 0) })...)},
		"nested comparisons": {txnOf(forColdKeys(func(k []byte) *pb.RequestOp {
			op := txnOp()
			op.GetRequestTxn().Compare = []*pb.Compare{hasValue(k)}
			return op
		})...)},
		"a range":               {{Range: &pb.RangeRequest{Key: from, RangeEnd: to}}},
		"a delete of a range":   {{DeleteRange: &pb.DeleteRangeRequest{Key: from, RangeEnd: to, PrevKv: true}}},
		"comparison of a range": {{Txn: &pb.TxnRequest{Compare: []*pb.Compare{{Key: from, RangeEnd: to, Target: pb.Compare_VALUE, Result: pb.Compare_GREATER}}}}},
	} {
		t.Run(name, func(t *testing.T) {
			warm, fs := coldMachine(t)
			want := applyAll(t, warm, true, batch...)
			require.Zero(t, fs.Counts().Requests, "records in memory")

			cold, fs := coldMachine(t)
			fs.Evict()
			fs.OnPrefetch = func() { require.NotZero(t, cold.RunningRead(), "a request can hang like a read") }
			got := applyAll(t, cold, true, batch...)
			require.Equal(t, 4, fs.Counts().Waits, "the first record, and three windows")
			require.Zero(t, cold.RunningRead())
			require.Equal(t, want.Answers, got.Answers)
			require.Len(t, got.Changes, len(want.Changes))
			for i := range want.Changes {
				require.Equal(t, want.Changes[i].Record, got.Changes[i].Record)
			}
		})
	}
}

func TestReadAhead_RequestsNoRecordThatIsNotRead(t *testing.T) {
	for name, c := range map[string]struct {
		wanted  bool
		version int64
	}{"the other branch": {true, 1}, "the answer of another member": {false, 0}} {
		m, fs := coldMachine(t)
		fs.Evict()
		first := &request{Txn: &pb.TxnRequest{Compare: []*pb.Compare{hasValue(coldKey(0))}}}
		others := forColdKeys(func(k []byte) *request { return ifVersion(k, c.version) })
		applyAll(t, m, c.wanted, append([]*request{first}, others...)...)
		require.Equal(t, 1, fs.Counts().Waits, name)
		require.Zero(t, fs.Counts().Requests, name)
	}
}
