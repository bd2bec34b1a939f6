package server

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	pb "etcd.alt/api/etcdserverpb"
)

// shortMemory refuses all growth while low is set.
type shortMemory struct{ low atomic.Bool }

func (s *shortMemory) Free() int64            { return 0 }
func (s *shortMemory) AdmitDelete(int64) bool { return true }
func (s *shortMemory) Admit(int64) bool       { return !s.low.Load() }

func (s *shortMemory) Trouble() string {
	if s.low.Load() {
		return "memory low"
	}
	return ""
}

func TestMemory_LowRefusesOnlyGrowth(t *testing.T) {
	t.Parallel()
	env, memory := defaultEnvironment(), &shortMemory{}
	env.memory = memory
	m, err := startIn(t.Context(), env, testConfig(t), zap.NewNop())
	require.NoError(t, err)
	defer func() { require.NoError(t, m.Close()) }()
	conn := dial(t, m)
	reports := func(gauge float64, errors ...string) {
		st, err := call[pb.StatusResponse](t, conn, "Maintenance/Status", &pb.StatusRequest{})
		require.NoError(t, err)
		require.Equal(t, errors, st.Errors)
		require.Equal(t, gauge, value(t, scrape(t, "http://"+m.ClientAddresses()[0].String()), "etcd_server_memory_low"))
	}
	granted, err := call[pb.LeaseGrantResponse](t, conn, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 600})
	require.NoError(t, err)
	flushes := m.state.Data.Store().Flushes()
	require.NoError(t, put(t, conn, "a", idleFlushBytes))

	memory.low.Store(true)
	require.ErrorContains(t, put(t, conn, "a", 1), noSpace)
	_, err = call[pb.LeaseGrantResponse](t, conn, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 600})
	require.ErrorContains(t, err, noSpace)
	reports(1, "memory low")
	require.Eventually(t, func() bool { return m.state.Data.Store().Flushes() > flushes }, 20*time.Second, 10*time.Millisecond)

	remove := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("a")}}}
	gone, err := call[pb.TxnResponse](t, conn, "KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{remove}})
	require.NoError(t, err)
	_, err = call[pb.CompactionResponse](t, conn, "KV/Compact", &pb.CompactionRequest{Revision: gone.Header.Revision, Physical: true})
	require.NoError(t, err)
	_, err = call[pb.LeaseRevokeResponse](t, conn, "Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: granted.ID})
	require.NoError(t, err)

	memory.low.Store(false)
	require.NoError(t, put(t, conn, "a", 1))
	reports(0)
}
