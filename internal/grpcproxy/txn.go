package grpcproxy

import (
	"errors"

	"google.golang.org/grpc/codes"

	"etcd.alt/api/errs"
	"etcd.alt/internal/pbwire"
	"etcd.alt/internal/rpc"
)

// A decoded comparison or operation takes about elementBytes, even if it has two bytes in the request. If a transaction has
// more than fewElements of them, that memory counts against maxHeld.
const elementBytes, fewElements = 128, 1024

// txn serves KV.Txn.
func (p *Proxy) txn(c *rpc.Call) {
	if err := pbwire.CheckNesting(c.Payload(), pbwire.MostNested); errors.Is(err, errs.TooManyOps) {
		c.Fail(errs.Status(err))
		return
	} else if err != nil {
		c.Fail(codes.Internal, "grpc: error unmarshalling request: "+err.Error())
		return
	}
	switch dense := decodedBytes(c) > 0; { // a dense transaction is decoded only after ask has reserved its memory
	case p.config.Ordered && (dense || isSerializableTxn(c.Payload())):
		p.askOrdered(c, p.repeatTxn)
	case dense:
		p.ask(c, nil)
	default:
		p.relay(c)
	}
}

// decodedBytes returns the memory of a decoded transaction with many elements, and 0 for other calls.
func decodedBytes(c *rpc.Call) int64 {
	if c.Path() == txnPath {
		if n := int64(pbwire.Elements(c.Payload())); n > fewElements {
			return min(n*elementBytes, maxHeld/2)
		}
	}
	return 0
}
