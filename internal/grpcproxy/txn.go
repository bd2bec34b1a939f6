package grpcproxy

import (
	"errors"

	"google.golang.org/grpc/codes"

	"etcd.alt/api/errs"
	"etcd.alt/internal/pbwire"
	"etcd.alt/internal/rpc"
)

// txn serves KV.Txn.
func (p *Proxy) txn(c *rpc.Call) {
	switch err := pbwire.CheckNesting(c.Payload(), pbwire.MostNested); {
	case errors.Is(err, errs.TooManyOps):
		c.Fail(errs.Status(err))
	case err != nil:
		c.Fail(codes.Internal, "grpc: error unmarshalling request: "+err.Error())
	case p.config.Ordered && isSerializableTxn(c.Payload()):
		p.askOrdered(c, p.repeatTxn)
	default:
		p.relay(c)
	}
}
