package client

import (
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// gRPC reports the HTTP status 404 of a load balancer as Unimplemented.
func TestLogIn_FailsAfterHTTPNotFound(t *testing.T) {
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	s := &http.Server{Handler: http.NotFoundHandler(), Protocols: new(http.Protocols)}
	s.Protocols.SetUnencryptedHTTP2(true)
	var serving sync.WaitGroup
	serving.Go(func() { s.Serve(l) })
	defer serving.Wait()
	defer s.Close()

	c, err := New(t.Context(), Config{Endpoints: []string{l.Addr().String()}, Username: "alice", Password: "pw", DialTimeout: time.Minute})
	if err == nil {
		c.Close()
	}
	require.ErrorContains(t, err, "404")
}

// The token has ended, and a load balancer has no route for the next login. The member would accept a call without a
// token, in the name of the client certificate.
func TestLogIn_KeepsItsUserIfARenewalIsUnimplemented(t *testing.T) {
	f := startFake(t, func(c *received) error {
		switch {
		case c.method == methodAuthenticate.path && c.nth == 2:
			return answer(codes.Unimplemented, "")
		case c.method == methodAuthenticate.path:
			return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: map[int]string{1: "ended", 3: "valid"}[c.nth]})
		case c.token() == "ended":
			return answer(errs.Status(errs.InvalidAuthToken))
		}
		return put(1)(c)
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "alice", Password: "pw", DialTimeout: time.Minute})
	_, err := c.Put(within(t, 2*time.Minute), "k", "v")
	require.Equal(t, codes.Unimplemented, status.Code(err), "the put was made without a token")
	_, err = c.Put(within(t, 2*time.Minute), "k", "v")
	require.NoError(t, err)
	require.Equal(t, "valid", c.auth.current())
}
