package grpcproxy

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/rpc"
)

// askOrdered serves a serializable read that must not be older than any answer that was given
// before it. If the member lags behind, the client gets the result of repeat. A transaction that is not such a read is never repeated.
func (p *Proxy) askOrdered(c *rpc.Call, repeat func(context.Context, *rpc.Call) (raw, error)) {
	least := p.seen.Load()
	p.ask(c, func(ctx context.Context, answer raw) (raw, error) {
		if revisionOf(answer) >= least || c.Path() == txnPath && !isSerializableTxn(c.Payload()) {
			return answer, nil
		}
		return repeat(ctx, c)
	})
}

// repeatRange repeats a serializable range as a linearizable one.
func (p *Proxy) repeatRange(ctx context.Context, c *rpc.Call) (raw, error) {
	request, err := linearizableRange(c.Payload())
	if err != nil {
		return nil, err
	}
	return p.invoke(ctx, p.originOfCall(c).metadata, rangePath, request)
}

// linearizableRange returns an encoded RangeRequest with Serializable cleared.
func linearizableRange(request []byte) ([]byte, error) {
	var r etcdserverpb.RangeRequest
	if err := r.UnmarshalVTUnsafe(request); err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
	}
	r.Serializable = false
	return r.MarshalVT()
}

// isSerializableTxn reports whether a member answers an encoded TxnRequest from its own state. It does so if all
// operations are serializable ranges, or if there are none.
func isSerializableTxn(request []byte) bool {
	var r etcdserverpb.TxnRequest
	return r.UnmarshalVTUnsafe(request) == nil && !slices.ContainsFunc(slices.Concat(r.Success, r.Failure),
		func(op *etcdserverpb.RequestOp) bool { return !op.GetRequestRange().GetSerializable() })
}

// repeatTxn repeats a serializable transaction as a linearizable one. A transaction without operations has no flag to
// clear. It gets an empty nested transaction, which makes the member pass it through the log.
func (p *Proxy) repeatTxn(ctx context.Context, c *rpc.Call) (raw, error) {
	var r etcdserverpb.TxnRequest
	if err := r.UnmarshalVTUnsafe(c.Payload()); err != nil {
		return nil, err
	}
	ops := slices.Concat(r.Success, r.Failure)
	for _, op := range ops {
		op.GetRequestRange().Serializable = false
	}
	if len(ops) == 0 {
		r.Success = []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestTxn{RequestTxn: &etcdserverpb.TxnRequest{}}}}
	}
	request, err := r.MarshalVT()
	if err != nil {
		return nil, err
	}
	answer, err := p.invoke(ctx, p.originOfCall(c).metadata, txnPath, request)
	if err != nil || len(ops) > 0 {
		return answer, err
	}
	return changed(answer, &etcdserverpb.TxnResponse{}, func(r *etcdserverpb.TxnResponse) { r.Responses = nil })
}

// revisionOfStreamed returns the revision in a message of a relayed stream; 0 if it has none.
func revisionOfStreamed(path string, answer raw) int64 {
	switch {
	case path == rangeStreamPath:
		return parseHeader(fieldOne(fieldOne(answer))).revision // range_response.header
	case strings.HasPrefix(path, "/etcdserverpb."), strings.HasPrefix(path, "/v3electionpb."):
		return revisionOf(answer)
	}
	return 0 // field 1 is not a header; reflection returns text of the client there
}

// fieldOne returns the contents of the length-delimited field 1 of a message, or nil.
func fieldOne(message []byte) (contents []byte) {
	fields(message, func(number protowire.Number, _ uint64, bytes, _ []byte) bool {
		if number == 1 {
			contents = bytes
		}
		return number != 1
	})
	return contents
}
