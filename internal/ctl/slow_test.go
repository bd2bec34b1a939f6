package ctl

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
)

// slowOutput is a pipe with a reader that needs a long time.
type slowOutput struct {
	bytes.Buffer
	pause time.Duration
}

func (o *slowOutput) Write(b []byte) (int, error) {
	time.Sleep(o.pause)
	return o.Buffer.Write(b)
}

func TestGetStream_WaitsForASlowReader(t *testing.T) {
	const timeout = 2 * time.Second
	l := listen(t)
	s := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		part := &etcdserverpb.RangeStreamResponse{RangeResponse: &client.GetResponse{Header: header(1), Kvs: []*client.KeyValue{{Key: []byte("k"), Value: []byte("v")}}}}
		err := stream.SendMsg(part)
		time.Sleep(timeout + timeout/4) // etcdctl is still printing
		return errors.Join(err, stream.SendMsg(part))
	}))
	go s.Serve(l)
	defer s.Stop()
	args := []string{"--endpoints", l.Addr().String(), "--command-timeout", timeout.String(), "get", "k", "--stream"}
	out, bad := &slowOutput{pause: timeout + timeout/4}, &bytes.Buffer{}
	require.Zero(t, Main(args, nil, bytes.NewReader(nil), out, bad), "%s", bad)
	require.Equal(t, "k\nv\nk\nv\n", out.String())
}

func TestLeaseKeepAlive_DoesNotReportARefusalAsExpiry(t *testing.T) {
	l := listen(t)
	fakeMember(t, func(string) (proto.Message, error) {
		return nil, status.Error(codes.PermissionDenied, "etcdserver: permission denied")
	}, l)
	out, bad := etcdctl(t, exitConnection, "--endpoints", l.Addr().String(), "lease", "keep-alive", "1")
	require.Empty(t, out)
	require.Contains(t, bad, "Error: etcdserver: permission denied")
}
