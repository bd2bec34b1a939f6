package grpcproxy

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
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

func TestTxn_OrderedDoesNotRepeatAWriteWithManyElements(t *testing.T) {
	r := &rig{t: t, ctx: t.Context()}
	p, proxy := startProxy(t, startMember(t, func(c *server.Config) { c.MaxTxnOps = fewElements }), func(c *Config) { c.Ordered = true })
	p.sawRevision(100) // of another member
	compares := slices.Repeat([]client.Cmp{client.Compare(client.Version("other"), "=", 0)}, fewElements)
	res, err := r.client(proxy).Txn().If(compares...).Then(client.OpPut("k", "v")).Commit(r.ctx)
	require.NoError(t, err)
	require.EqualValues(t, 2, res.Header.Revision)
}
