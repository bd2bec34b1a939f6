package grpcproxy

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
)

// leasedCalls has a request constructor for each method that goes through Config.Leased.
var leasedCalls = map[string]func() message{
	rangePath:  func() message { return &etcdserverpb.RangeRequest{} },
	putPath:    func() message { return &etcdserverpb.PutRequest{} },
	deletePath: func() message { return &etcdserverpb.DeleteRangeRequest{} },
	txnPath:    func() message { return &etcdserverpb.TxnRequest{} },
}

// leasingOverhead is the allowance, in bytes, for the leasing key comparisons that are added to a request.
const leasingOverhead = 64 << 10

// isLeased reports whether a call goes through Config.Leased. Calls with a token do not, because the cache
// cannot check permissions. With authentication enabled the cache stays empty, because its own calls have no
// user.
func (p *Proxy) isLeased(path string, md metadata.MD) bool {
	return p.config.Leased != nil && leasedCalls[path] != nil && len(md["token"]) == 0 && len(md["authorization"]) == 0
}

// execute makes a call through Config.Leased. The caller has waited for a connection.
func (p *Proxy) execute(ctx context.Context, path string, request []byte) (raw, error) {
	if p.conn.GetState() != connectivity.Ready {
		return nil, status.Error(codes.Unavailable, "there is no connection available")
	}
	m := leasedCalls[path]()
	if err := m.UnmarshalVT(request); err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
	}
	answer, err := p.config.Leased.Execute(ctx, m.(proto.Message))
	for _, end := range []error{context.DeadlineExceeded, context.Canceled} {
		if errors.Is(err, end) {
			return nil, status.FromContextError(end).Err()
		}
	}
	if err != nil {
		return nil, err
	}
	return answer.(message).MarshalVT()
}

// namelessCalls returns options that add the metadata key nameless to the calls of a connection. MemberList keeps the
// user of the certificate, because the proxy calls it only to synchronize its own endpoints.
func namelessCalls() []grpc.DialOption {
	without := func(ctx context.Context) context.Context {
		return metadata.AppendToOutgoingContext(ctx, nameless, "application/grpc")
	}
	return []grpc.DialOption{
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
			if method != memberListPath {
				ctx = without(ctx)
			}
			return next(ctx, method, req, res, conn, options...)
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
			return next(without(ctx), desc, conn, method, options...)
		}),
	}
}
