package grpcproxy

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/pbwire"
	"etcd.alt/server"
)

func TestTxn_NestingIsLimitedBeforeDecoding(t *testing.T) {
	r := &rig{t: t}
	_, proxy := startProxy(t, startMember(t, func(c *server.Config) { c.MaxTxnOps = 10 * pbwire.MostNested }))
	conn := r.dial(proxy)
	send := func(levels int) error {
		txn := &pb.TxnRequest{}
		for range levels {
			txn = &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: txn}}}}
		}
		return conn.Invoke(t.Context(), txnPath, txn, &pb.TxnResponse{})
	}
	require.NoError(t, send(200))
	require.ErrorContains(t, send(pbwire.MostNested+1), errs.TooManyOps.Error())
}

func TestTxn_CountsTheMemoryOfManyElements(t *testing.T) {
	r := &rig{t: t}
	p, proxy := startProxy(t, startMember(t, func(c *server.Config) { c.MaxTxnOps = 10 * fewElements }))
	conn := r.dial(proxy)
	send := func(compares int) error {
		txn := &pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{{Key: []byte("k")}}, compares)}
		return conn.Invoke(t.Context(), txnPath, txn, &pb.TxnResponse{})
	}
	p.held.Add(maxHeld - 2*fewElements*elementBytes)
	require.NoError(t, send(fewElements+1))
	require.ErrorContains(t, send(2*fewElements), errs.TooManyRequests.Error())
}
