package ctl

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
)

func TestHealth_GetsTheTokenOfAMemberThatOnlyVerifiesFromAnother(t *testing.T) {
	var endpoints []string
	for _, signs := range []bool{false, true} {
		s := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			method, _ := grpc.MethodFromServerStream(stream)
			switch login := strings.HasSuffix(method, "/Authenticate"); {
			case login && signs:
				return stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: "signed"})
			case login:
				return status.Error(errs.Status(errs.VerifyOnly))
			case strings.Join(metadata.ValueFromIncomingContext(stream.Context(), "token"), "") != "signed":
				return status.Error(codes.InvalidArgument, "no token")
			}
			return stream.SendMsg(&etcdserverpb.RangeResponse{}) // also an empty list of alarms
		}))
		l := listen(t)
		go s.Serve(l)
		defer s.Stop()
		endpoints = append(endpoints, l.Addr().String())
	}
	run := &tool{}
	run.global.commandTimeout = time.Minute
	config := client.Config{Endpoints: endpoints, Username: "u", Password: "p"}
	require.NoError(t, run.checkHealth(t.Context(), config, endpoints[0]))
	config.Endpoints = endpoints[:1]
	require.ErrorIs(t, run.checkHealth(t.Context(), config, endpoints[0]), errs.VerifyOnly)
}
