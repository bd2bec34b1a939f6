package web

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/wire"
	"etcd.alt/internal/rpc"
)

const (
	// largeRequest is the size in JSON above which a request does not leave its buffer to the next one.
	largeRequest = 64 << 10
	// allElements limits the total elements of the requests that are decoded at once. Each takes about 64 bytes, so an
	// empty object takes 40 times the size of its JSON. Requests with up to fewElements do not count, and never wait.
	allElements = 1 << 20
	fewElements = 1 << 12
)

// requests converts the JSON values of a body to messages. limit is the maximum size of each value in bytes.
type requests struct {
	method      *wire.Method
	body        io.ReadCloser
	json        *json.Decoder
	ahead       []byte // input that an earlier decoder has read but not used
	limit, left int64
	decoding    *semaphore.Weighted // with the weight allElements
}

func newRequests(m *wire.Method, body io.ReadCloser, limit int64, decoding *semaphore.Weighted) *requests {
	b := &requests{method: m, body: body, limit: limit, decoding: decoding}
	b.json = json.NewDecoder(b)
	return b
}

// Read reads the body for the decoder.
func (b *requests) Read(p []byte) (int, error) {
	if len(b.ahead) > 0 {
		n := copy(p, b.ahead)
		if b.ahead = b.ahead[n:]; len(b.ahead) == 0 {
			b.ahead = nil
		}
		return n, nil
	}
	if b.left <= 0 {
		return 0, status.Errorf(codes.ResourceExhausted, "the request is larger than %d bytes", b.limit)
	}
	n, err := b.body.Read(p[:min(int64(len(p)), b.left)])
	b.left -= int64(n)
	return n, err
}

// only sends the single request in the body, and closes the sending side of the call. An empty body
// means an empty message. Input after the first value is ignored.
func (b *requests) only(ctx context.Context, call *rpc.LocalCall) error {
	req, err := b.next(ctx)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if err := call.Send(req); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	call.CloseSend()
	// HTTP/1.1 and WebSockets notice the end of a connection only after the body. A lock must not be granted to a client that has left.
	_ = b.body.Close()
	return nil
}

// next returns the next encoded request, or io.EOF after the last one.
func (b *requests) next(ctx context.Context) ([]byte, error) {
	var raw json.RawMessage
	b.left = b.limit
	begin := b.json.InputOffset()
	if err := b.json.Decode(&raw); err != nil {
		if _, ours := status.FromError(err); ours || errors.Is(err, io.EOF) {
			return nil, err
		}
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if b.json.InputOffset()-begin > largeRequest { // a decoder never shrinks its buffer, and a stream may last for days
		unused, _ := io.ReadAll(b.json.Buffered()) // it reads from memory
		b.ahead, b.json = append(unused, b.ahead...), json.NewDecoder(b)
	}
	return b.convert(ctx, raw)
}

// convert returns the encoded message for a JSON value. If the value has many elements, it blocks until there is memory for them.
func (b *requests) convert(ctx context.Context, raw []byte) ([]byte, error) {
	// The count of objects and separators estimates the elements. Keys and values add nothing, because they are base64.
	if n := int64(min(bytes.Count(raw, []byte("{"))+bytes.Count(raw, []byte(",")), allElements)); n > fewElements {
		if err := b.decoding.Acquire(ctx, n); err != nil {
			return nil, status.FromContextError(err).Err()
		}
		defer b.decoding.Release(n)
	}
	m := b.method.Request.New().Interface()
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(raw, m); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	return proto.Marshal(m)
}
