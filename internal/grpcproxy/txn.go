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
	switch n := int64(pbwire.Elements(c.Payload())); {
	case n > fewElements:
		p.askDense(c, min(n*elementBytes, maxHeld/2))
	case p.config.Ordered && isSerializableTxn(c.Payload()):
		p.askOrdered(c, p.repeatTxn)
	default:
		p.relay(c)
	}
}

// askDense serves a transaction with many elements. It decodes the request only after it has reserved decoded bytes.
func (p *Proxy) askDense(c *rpc.Call, decoded int64) {
	held, least := int64(c.RetainedBytes())+decoded, p.seen.Load()
	c.KeepPayload()
	from := p.originOfCall(c)
	p.answerLater(c, held, func() (raw, error) {
		answer, err := p.invoke(c.Context(), from.metadata, txnPath, c.Payload())
		if err == nil && p.config.Ordered && revisionOf(answer) < least && isSerializableTxn(c.Payload()) {
			return p.repeatTxn(c.Context(), c)
		}
		return answer, err
	})
}
