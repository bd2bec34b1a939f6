package ctl

import (
	"bytes"
	"crypto/tls"
	"net"
	"path"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"etcd.alt/client"
	"etcd.alt/test/member"
)

// fakeMember answers each method with answer, at several addresses.
func fakeMember(t *testing.T, answer func(method string) (proto.Message, error), at ...net.Listener) *grpc.Server {
	t.Helper()
	s := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if err := stream.RecvMsg(&emptypb.Empty{}); err != nil {
			return err
		}
		method, _ := grpc.MethodFromServerStream(stream)
		message, err := answer(path.Base(method))
		if err != nil {
			return err
		}
		return stream.SendMsg(message)
	}))
	for _, l := range at {
		go s.Serve(l)
	}
	t.Cleanup(s.Stop)
	return s
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	return l
}

// etcdctl runs a command and checks its status.
func etcdctl(t *testing.T, want int, args ...string) (stdout, stderr string) {
	t.Helper()
	var out, bad bytes.Buffer
	require.Equal(t, want, Main(args, []string{"ETCDCTL_DIAL_TIMEOUT=1m", "ETCDCTL_COMMAND_TIMEOUT=1m"}, bytes.NewReader(nil), &out, &bad), "%s%s", &out, &bad)
	return out.String(), bad.String()
}

// While a cluster changes to TLS, some client URLs have it and others do not.
func TestCluster_CallsMembersWithAndWithoutTLS(t *testing.T) {
	certificate, key := member.Certificate(t)
	pair, err := tls.LoadX509KeyPair(certificate, key)
	require.NoError(t, err)
	open, secure := listen(t), listen(t)
	urls := []string{"http://" + open.Addr().String(), "https://" + secure.Addr().String()}
	fakeMember(t, func(method string) (proto.Message, error) {
		switch method {
		case "MemberList":
			return &client.MemberListResponse{Header: header(1), Members: []*client.Member{{ID: memberID, Name: "one", ClientURLs: urls}}}, nil
		case "Status":
			return &client.StatusResponse{Header: header(1), Version: "3.7.1", Leader: memberID}, nil
		case "HashKV":
			return &client.HashKVResponse{Header: header(1)}, nil
		case "Defragment", "MoveLeader":
			return &emptypb.Empty{}, nil
		}
		return nil, status.Error(codes.Unimplemented, method)
	}, open, tls.NewListener(secure, &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2"}}))
	for _, command := range [][]string{{"endpoint", "status"}, {"endpoint", "hashkv"}, {"defrag"}} {
		out, _ := etcdctl(t, 0, append(command, "--cluster", "--cacert", certificate, "--endpoints", urls[0])...)
		for _, url := range urls {
			require.Contains(t, out, url, command)
		}
	}
	etcdctl(t, 0, "move-leader", "1", "--cacert", certificate, "--endpoints", urls[1]+","+urls[0])
}

func TestMirror_VerifiesADestinationWithAuthorities(t *testing.T) {
	certificate, key := member.Certificate(t)
	other, _ := member.Certificate(t)
	pair, err := tls.LoadX509KeyPair(certificate, key)
	require.NoError(t, err)
	source, destination := listen(t), listen(t)
	fakeMember(t, func(method string) (proto.Message, error) { return nil, status.Error(codes.Unimplemented, method) },
		source, tls.NewListener(destination, &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2"}}))
	cmd := process("--endpoints http://" + source.Addr().String() + " --insecure-skip-tls-verify make-mirror --dest-cacert " + other + " https://" + destination.Addr().String())
	signalAfter(t, cmd, "unknown authority")
}

func TestMirror_SkipsAnEmptyKeyAndWrapsNoSinglePut(t *testing.T) {
	destination, methods := listen(t), make(chan string, 2)
	fakeMember(t, func(method string) (proto.Message, error) {
		methods <- method
		return &client.PutResponse{Header: header(1)}, nil
	}, destination)
	to, err := client.New(t.Context(), client.Config{Endpoints: []string{destination.Addr().String()}})
	require.NoError(t, err)
	defer to.Close()
	var warnings bytes.Buffer
	m := &mirror{to: to, prefix: "app/", rename: true, maxOps: 128, warnings: &warnings}
	put := func(key string) change { return m.put(&client.KeyValue{Key: []byte(key)}) }

	require.NoError(t, m.write(t.Context(), []change{put("app/"), put("app/a")}))
	require.Equal(t, "Put", <-methods)
	require.Contains(t, warnings.String(), `skipping the key "app/"`)
	require.NoError(t, m.write(t.Context(), []change{put("app/a"), put("app/b")}))
	require.Equal(t, "Txn", <-methods)
	require.EqualValues(t, 3, m.copied.Load())
}
