package state

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/machine"
)

// Sweep is never called here, as on a member with a store that is always busy.
func TestApply_SweepsIfWritesOutrunTheSweep(t *testing.T) {
	var hash func() (more bool)
	s := joiningWith(t, 1, 1, machine.Options{Hash: func(step func() bool) { hash = step }})
	apply := func(r *etcdserverpb.InternalRaftRequest) {
		data, err := r.MarshalVT()
		require.NoError(t, err)
		_, _, err = s.Apply([]*raftpb.Entry{{Index: new(s.View().Applied + 1), Term: new(uint64(1)), Data: data}}, func(uint64) bool { return false }, nil)
		require.NoError(t, err)
	}
	var txn etcdserverpb.TxnRequest
	for i := range 5000 {
		put := &etcdserverpb.PutRequest{Key: fmt.Appendf(nil, "%04d", i)}
		txn.Success = append(txn.Success, &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: put}})
	}
	for range 5 {
		apply(&etcdserverpb.InternalRaftRequest{Txn: &txn})
		for hash != nil && hash() {
		}
		hash = nil
		apply(&etcdserverpb.InternalRaftRequest{Compaction: &etcdserverpb.CompactionRequest{Revision: s.View().Keys.Revision}})
	}
	require.Positive(t, s.TakeTally().SweptCompactions)
}
