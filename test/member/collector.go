package member

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
)

// Collector serves OTLP over gRPC on the loopback until the test ends, and returns its address.
// It calls answer for each export, and returns its error as the status.
func Collector(t testing.TB, answer func(*tracepb.TracesData) error) (address string) {
	t.Helper()
	s := grpc.NewServer()
	s.RegisterService(&grpc.ServiceDesc{
		ServiceName: "opentelemetry.proto.collector.trace.v1.TraceService",
		HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{{MethodName: "Export", Handler: func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			got := &tracepb.TracesData{} // has the same fields as the export request
			if err := decode(got); err != nil {
				return nil, err
			}
			return &emptypb.Empty{}, answer(got)
		}}},
	}, nil)
	l, err := net.Listen("tcp", FreeAddress(t))
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		s.Stop()
		require.NoError(t, <-done)
	})
	return l.Addr().String()
}
