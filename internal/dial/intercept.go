package dial

import (
	"context"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

// Unary returns the option that reports unary calls to b. A call counts for its connection if its context ends while it
// runs. size returns the bytes of a request. The option must follow all other interceptors, which may repeat a call or change its context.
func (b *Backlog) Unary(size func(request any) int) grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(func(ctx context.Context, path string, request, answer any, conn *grpc.ClientConn,
		invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		var at peer.Peer
		queued := ctx.Err() == nil
		err := invoke(ctx, path, request, answer, conn, withPeer(options, &at)...)
		if err != nil && queued && ctx.Err() != nil {
			b.abandon(&at, callOverhead+size(request))
		}
		return err
	})
}

// Streams is like Unary, for streams. A stream counts when RecvMsg fails, with the requests since its last answer.
func (b *Backlog) Streams(size func(request any) int) grpc.DialOption {
	return grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, path string,
		open grpc.Streamer, options ...grpc.CallOption) (_ grpc.ClientStream, err error) {
		if ctx.Err() != nil {
			return open(ctx, desc, conn, path, options...)
		}
		s := &backlogStream{backlog: b, ctx: ctx, size: size}
		s.unanswered.Store(callOverhead)
		if s.ClientStream, err = open(ctx, desc, conn, path, withPeer(options, &s.at)...); err != nil {
			return nil, err
		}
		return s, nil
	})
}

// withPeer returns a copy of options with which gRPC sets at when the call ends. If the call has not got a connection, at stays zero.
func withPeer(options []grpc.CallOption, at *peer.Peer) []grpc.CallOption {
	return append(slices.Clip(options), grpc.Peer(at))
}

// backlogStream counts the bytes that may wait in the queue of its connection.
type backlogStream struct {
	grpc.ClientStream
	backlog    *Backlog
	ctx        context.Context
	size       func(request any) int
	at         peer.Peer // valid after RecvMsg has failed
	unanswered atomic.Int64
}

// SendMsg implements grpc.ClientStream.
func (s *backlogStream) SendMsg(request any) error {
	s.unanswered.Add(int64(s.size(request)))
	return s.ClientStream.SendMsg(request)
}

// RecvMsg implements grpc.ClientStream.
func (s *backlogStream) RecvMsg(answer any) error {
	err := s.ClientStream.RecvMsg(answer)
	if bytes := s.unanswered.Swap(0); err != nil && bytes > 0 && s.ctx.Err() != nil {
		s.backlog.abandon(&s.at, int(min(bytes, maxTrickling)))
	}
	return err
}
