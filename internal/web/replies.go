package web

import (
	"context"
	"io"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/wire"
	"etcd.alt/internal/rpc"
)

const (
	// maxReply limits the size of a reply as a message. allReplies limits the total size of the replies above
	// smallReply that are in memory at once. A reply that would exceed it waits.
	maxReply   = 256 << 20
	allReplies = 2 * maxReply
	// smallReply is the size up to which replies do not count against allReplies, so that they need
	// not wait behind large unread ones.
	smallReply = 64 << 10
	// wholeLine is the size up to which the reply of a stream is written at once, and so as one HTTP chunk. Some
	// clients parse each chunk as a message. Such a reply counts lineFactor times against allReplies.
	wholeLine  = 8 << 20
	lineFactor = 8
)

// replies receives the replies of a call, and writes them as JSON.
type replies struct {
	call     *rpc.LocalCall
	method   *wire.Method
	memory   *semaphore.Weighted
	held     int64
	streamed bool // each reply is a line
	// The reply that next has received. It is in text as JSON, or still encoded if it is written in pieces.
	text    *[]byte // from textBuffers
	encoded []byte
}

// textBuffers has the buffers for JSON, so that an idle stream needs none.
var textBuffers = sync.Pool{New: func() any { return new([]byte) }}

// next receives the next reply. It returns io.EOF after the last one.
func (r *replies) next(ctx context.Context) error {
	m, err := r.call.Recv(func(size int) error { return r.admit(ctx, size) })
	if err != nil {
		return err
	}
	r.text = textBuffers.Get().(*[]byte)
	if len(m) > smallReply && !r.isWhole(len(m)) {
		r.encoded = m
		return nil
	}
	*r.text = slices.Grow((*r.text)[:0], len(m)*3/2) // base64 adds a third
	if err := r.convert(nil, m); err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	return nil
}

// convert converts a reply to JSON. It writes full pieces to the writer, if there is one, and leaves the rest in r.text.
func (r *replies) convert(to io.Writer, encoded []byte) error {
	w := jsonWriter{to: to, buf: (*r.text)[:0]}
	if r.streamed {
		w.text(`{"result":`)
	}
	w.message(r.method.Response.Descriptor(), encoded)
	if r.streamed {
		w.text("}\n")
	}
	*r.text = w.buf
	return w.err
}

// write writes the reply that next has received, and releases it. After an error the JSON is incomplete.
func (r *replies) write(to io.Writer) error {
	defer r.release()
	if r.encoded != nil {
		if err := r.convert(to, r.encoded); err != nil {
			return err
		}
	}
	_, err := to.Write(*r.text)
	return err
}

// isWhole reports whether a reply of this size is written at once.
func (r *replies) isWhole(size int) bool { return r.streamed && size <= wholeLine }

// admit blocks until there is memory for a reply.
func (r *replies) admit(ctx context.Context, size int) error {
	if size > maxReply {
		return status.Errorf(codes.ResourceExhausted, "the reply has %d bytes, more than the limit of %d for JSON", size, maxReply)
	}
	if size <= smallReply {
		return nil
	}
	if r.isWhole(size) {
		size *= lineFactor
	}
	if err := r.memory.Acquire(ctx, int64(size)); err != nil {
		return status.FromContextError(err).Err()
	}
	r.held = int64(size)
	return nil
}

func (r *replies) release() {
	r.memory.Release(r.held)
	if r.text != nil && cap(*r.text) <= 2*jsonPiece {
		textBuffers.Put(r.text)
	}
	r.held, r.text, r.encoded = 0, nil, nil
}
