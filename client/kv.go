package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
)

// Responses about keys. The caller may keep and change them.
type (
	// ResponseHeader is a part of every response. Revision is the revision of the member's store when it
	// executed the call, including any change that the call made.
	ResponseHeader = etcdserverpb.ResponseHeader
	// KeyValue is a key with its Value. CreateRevision is the revision at which the key was created, and
	// ModRevision that of its last write. Version counts its writes, beginning with 1 when it is created.
	KeyValue = mvccpb.KeyValue
	// GetResponse has the keys in Kvs. Count is the number of all keys in the range, and More is set if WithLimit
	// has left out some.
	GetResponse = etcdserverpb.RangeResponse
	// PutResponse has the key as it was before in PrevKv, if WithPrevKV was given.
	PutResponse = etcdserverpb.PutResponse
	// DeleteResponse has the number of deleted keys in Deleted, and the keys in PrevKvs, if WithPrevKV was given.
	DeleteResponse = etcdserverpb.DeleteRangeResponse
	// TxnResponse has the result of the conditions in Succeeded. Responses has a response for each executed
	// operation: GetResponseRange, GetResponsePut, GetResponseDeleteRange or GetResponseTxn returns it.
	TxnResponse = etcdserverpb.TxnResponse
	// CompactResponse only has a Header.
	CompactResponse = etcdserverpb.CompactionResponse
)

// OpResponse is the response to an Op. One of its fields is set.
type OpResponse struct {
	Get    *GetResponse
	Put    *PutResponse
	Delete *DeleteResponse
	Txn    *TxnResponse
}

// Get returns a key, or a range of keys with WithPrefix, WithRange or WithFromKey. If no key matches,
// Kvs is empty and the error is nil.
func (c *Client) Get(ctx context.Context, key string, options ...OpOption) (*GetResponse, error) {
	res, err := c.Do(ctx, OpGet(key, options...))
	return res.Get, err
}

// Put writes a key.
func (c *Client) Put(ctx context.Context, key, value string, options ...OpOption) (*PutResponse, error) {
	res, err := c.Do(ctx, OpPut(key, value, options...))
	return res.Put, err
}

// Delete deletes a key, or a range of keys with WithPrefix, WithRange or WithFromKey.
func (c *Client) Delete(ctx context.Context, key string, options ...OpOption) (*DeleteResponse, error) {
	res, err := c.Do(ctx, OpDelete(key, options...))
	return res.Delete, err
}

// Do executes an operation.
func (c *Client) Do(ctx context.Context, op Op) (OpResponse, error) {
	if err := op.Err(); err != nil {
		return OpResponse{}, err
	}
	var res OpResponse
	var err error
	switch op.kind {
	case kindGet:
		m := methodRange
		if op.has(optSerializable) {
			m = methodLocalRange
		}
		res.Get, err = call[GetResponse](ctx, c, m, op.toRange())
	case kindPut:
		res.Put, err = call[PutResponse](ctx, c, methodPut, op.toPut())
	case kindDelete:
		res.Delete, err = call[DeleteResponse](ctx, c, methodDeleteRange, op.toDelete())
	case kindTxn:
		txn := op.toTxn()
		res.Txn, err = call[TxnResponse](ctx, c, methodOfTxn(txn), txn)
	}
	return res, err
}

// Execute sends a raw request of the KV service: a RangeRequest, PutRequest, DeleteRangeRequest or TxnRequest
// of package etcdserverpb. It is for proxies. The response may share memory with the request.
func (c *Client) Execute(ctx context.Context, request proto.Message) (proto.Message, error) {
	switch r := request.(type) {
	case *etcdserverpb.RangeRequest:
		m := methodRange
		m.local = r.Serializable
		return answerOf(call[GetResponse](ctx, c, m, r))
	case *etcdserverpb.PutRequest:
		return answerOf(call[PutResponse](ctx, c, methodPut, r))
	case *etcdserverpb.DeleteRangeRequest:
		return answerOf(call[DeleteResponse](ctx, c, methodDeleteRange, r))
	case *etcdserverpb.TxnRequest:
		return answerOf(call[TxnResponse](ctx, c, methodOfTxn(r), r))
	}
	return nil, fmt.Errorf("client: Execute: %T is no request of the service KV", request)
}

// methodOfTxn returns the method of a transaction. One that only reads may be repeated. If it consists only of
// serializable gets, without nested transactions, a member answers it without a leader.
func methodOfTxn(r *etcdserverpb.TxnRequest) method {
	reads, local := true, true
	for _, list := range [...][]*etcdserverpb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range list {
			get, txn := op.GetRequestRange(), op.GetRequestTxn()
			reads = reads && (get != nil || txn != nil && methodOfTxn(txn).reads)
			local = local && get.GetSerializable()
		}
	}
	if !reads {
		return methodTxn
	}
	m := methodReadTxn
	m.local = local
	return m
}

func answerOf[M proto.Message](res M, err error) (proto.Message, error) {
	if err != nil {
		return nil, err
	}
	return res, nil
}

// CompactOption changes a compaction.
type CompactOption func(*etcdserverpb.CompactionRequest)

// WithCompactPhysical makes Compact wait until the compacted records are deleted.
func WithCompactPhysical() CompactOption {
	return func(r *etcdserverpb.CompactionRequest) { r.Physical = true }
}

// Compact deletes the history before a revision. Reads and watches below it fail with
// errs.Compacted.
func (c *Client) Compact(ctx context.Context, rev int64, options ...CompactOption) (*CompactResponse, error) {
	req := &etcdserverpb.CompactionRequest{Revision: rev}
	for _, o := range options {
		o(req)
	}
	return call[CompactResponse](ctx, c, methodCompact, req)
}

// GetStream is like Get, but returns the keys in parts, so a long list needs little memory. All parts
// have the same revision. Only the last one has Header, More and Count. A sort order and filters by
// revision are not allowed. The call starts when the caller begins to iterate, and ends when the
// iteration does. An error is the last element.
func (c *Client) GetStream(ctx context.Context, key string, options ...OpOption) iter.Seq2[*GetResponse, error] {
	return func(yield func(*GetResponse, error) bool) {
		op := OpGet(key, options...)
		if op.err != nil {
			yield(nil, op.err)
			return
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		m := methodRangeStream
		m.local = op.has(optSerializable)
		stream, part, err := openStream[etcdserverpb.RangeStreamResponse](ctx, c, m, c.enter(op.toRange()))
		for ; err == nil; part, err = receive[etcdserverpb.RangeStreamResponse](ctx, stream) {
			c.order.note(part.GetRangeResponse().GetHeader().GetRevision())
			c.leave(part.GetRangeResponse())
			if !yield(part.GetRangeResponse(), nil) {
				return
			}
		}
		if c.endedByClose(err) {
			err = ErrClosed
		}
		if !errors.Is(err, io.EOF) {
			yield(nil, err)
		}
	}
}

// openStream starts a server-streaming call and returns its first message. Until that has arrived, it retries
// the call like any read. If the stream has no message, the error is io.EOF.
func openStream[T any](ctx context.Context, c *Client, m method, req any) (grpc.ClientStream, *T, error) {
	var stream grpc.ClientStream
	var first *T
	ctx = withOwnTurn(ctx)
	err := c.repeat(ctx, m, func(token string) error {
		a := c.try(ctx, m)
		var err error
		stream, first, err = begin[T](ctx, a, token, req)
		if err = a.end(err); err != nil {
			a.cancel()
		} // on success, the attempt's context lasts as long as ctx
		return err
	})
	return stream, first, err
}

// begin makes one attempt of openStream.
func begin[T any](ctx context.Context, a *attempt, token string, req any) (grpc.ClientStream, *T, error) {
	stream, err := a.c.conn.NewStream(outgoing(a.ctx, token), &grpc.StreamDesc{ServerStreams: true}, a.m.path)
	if err != nil {
		return nil, nil, translate(ctx, err)
	}
	if err := stream.SendMsg(req); err != nil && !errors.Is(err, io.EOF) { // after io.EOF, receive returns the stream's status
		return nil, nil, translate(ctx, err)
	}
	if err := stream.CloseSend(); err != nil {
		return nil, nil, translate(ctx, err)
	}
	first, err := receive[T](ctx, stream)
	return stream, first, err
}

func receive[T any](ctx context.Context, stream grpc.ClientStream) (*T, error) {
	part := new(T)
	if err := stream.RecvMsg(part); err != nil {
		if errors.Is(err, io.EOF) {
			return nil, io.EOF
		}
		return nil, translate(ctx, err)
	}
	return part, nil
}
