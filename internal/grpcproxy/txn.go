package grpcproxy

import (
	"errors"

	"google.golang.org/grpc/codes"

	"etcd.alt/api/errs"
	"etcd.alt/internal/pbwire"
	"etcd.alt/internal/rpc"
)

// mostNested limits the levels of nested transactions. The proxy decodes transactions, and without a limit the decoder
// could overflow the stack. Members have a limit of their own, --max-txn-ops.
const mostNested = 10_000

// txn serves KV.Txn.
func (p *Proxy) txn(c *rpc.Call) {
	switch err := pbwire.CheckNesting(c.Payload(), mostNested); {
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
