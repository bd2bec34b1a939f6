package client

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/dial"
	"etcd.alt/test/member"
)

func TestEndpointsAreRead(t *testing.T) {
	for _, tc := range []struct {
		text   string
		secure bool // the default without a scheme
		want   endpoint
	}{
		{"127.0.0.1:2379", false, endpoint{network: "tcp", address: "127.0.0.1:2379", authority: "127.0.0.1:2379"}},
		{"host:2379", true, endpoint{network: "tcp", address: "host:2379", authority: "host:2379", secure: true}},
		{"[::1]:2379", false, endpoint{network: "tcp", address: "[::1]:2379", authority: "[::1]:2379"}},
		{"[fe80::1%eth0]:1", false, endpoint{network: "tcp", address: "[fe80::1%eth0]:1", authority: "[fe80::1]:1"}},
		{"http://[fe80::1%25eth0]:1", false, endpoint{network: "tcp", address: "[fe80::1%eth0]:1", authority: "[fe80::1]:1"}},
		{"http://host:1", true, endpoint{network: "tcp", address: "host:1", authority: "host:1"}},
		{"http://host:1/", false, endpoint{network: "tcp", address: "host:1", authority: "host:1"}},
		{"https://host:1", false, endpoint{network: "tcp", address: "host:1", authority: "host:1", secure: true}},
		{"unix:///run/etcd", true, endpoint{network: "unix", address: "/run/etcd", authority: "localhost"}},
		{"unix://here", false, endpoint{network: "unix", address: "here", authority: "localhost"}},
		{"unix:here", false, endpoint{network: "unix", address: "here", authority: "localhost"}},
		{"unixs:///run/etcd", false, endpoint{network: "unix", address: "/run/etcd", authority: "localhost", secure: true}},
	} {
		got, err := parseEndpoint(tc.text, tc.secure)
		require.NoError(t, err, tc.text)
		tc.want.text = tc.text
		require.Equal(t, tc.want, got)
	}
}

// A load balancer may accept a connection for a member that hangs. The next connection may reach another one.
func TestDialTimeout_EndsASilentConnection(t *testing.T) {
	certFile, keyFile := member.Certificate(t)
	pair, err := tls.LoadX509KeyPair(certFile, keyFile)
	require.NoError(t, err)
	for _, config := range []*tls.Config{nil, {RootCAs: member.Trusting(t, certFile)}} {
		l, err := member.Listen()
		require.NoError(t, err)
		defer l.Close()
		if config != nil {
			l = tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2"}})
		}
		c, err := New(t.Context(), Config{Endpoints: []string{l.Addr().String()}, TLS: config, DialTimeout: 300 * time.Millisecond})
		require.NoError(t, err)
		defer c.Close()
		conn, err := l.Accept()
		require.NoError(t, err)
		defer conn.Close()
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(dial.LookupTimeout/2)))
		_, err = io.Copy(io.Discard, conn)
		require.NotErrorIs(t, err, os.ErrDeadlineExceeded)
	}
}

func TestConfigIsChecked(t *testing.T) {
	for want, c := range map[string]Config{
		"Endpoints is empty":                               {},
		`endpoint "": host:port expected`:                  {Endpoints: []string{""}},
		`endpoint "host": host:port expected`:              {Endpoints: []string{"host"}},
		`endpoint "http://host": host:port expected`:       {Endpoints: []string{"http://host"}},
		`endpoint ":1": host:port expected`:                {Endpoints: []string{":1"}},
		`endpoint "h:1/path": host:port expected`:          {Endpoints: []string{"h:1/path"}},
		`endpoint "http://u@h:1": host:port expected`:      {Endpoints: []string{"http://u@h:1"}},
		`endpoint "ftp://h:1": the scheme is none of http`: {Endpoints: []string{"ftp://h:1"}},
		`endpoint "unix://": no path`:                      {Endpoints: []string{"unix://"}},
		`one speaks TLS, the other does not`:               {Endpoints: []string{"http://h:1", "https://h:2"}},
		"DialTimeout is negative":                          {Endpoints: []string{"h:1"}, DialTimeout: -1},
		"DialKeepAliveTime is negative":                    {Endpoints: []string{"h:1"}, DialKeepAliveTime: -1},
		"DialKeepAliveTimeout is negative":                 {Endpoints: []string{"h:1"}, DialKeepAliveTimeout: -1},
		"MaxCallSendMsgSize is negative":                   {Endpoints: []string{"h:1"}, MaxCallSendMsgSize: -1},
		"MaxCallRecvMsgSize is negative":                   {Endpoints: []string{"h:1"}, MaxCallRecvMsgSize: -1},
		"Token excludes Username and Password":             {Endpoints: []string{"h:1"}, Token: "t", Username: "u"},
		"Password is given without Username":               {Endpoints: []string{"h:1"}, Password: "p"},
	} {
		_, err := New(t.Context(), c)
		require.ErrorContains(t, err, want)
	}
}

// put returns a handler that answers puts with a revision, by which a test
// recognizes the server.
func put(revision int64) func(*received) error {
	return func(c *received) error {
		c.request(&etcdserverpb.PutRequest{})
		return c.stream.SendMsg(&etcdserverpb.PutResponse{Header: &etcdserverpb.ResponseHeader{Revision: revision}})
	}
}

func TestCall_GoesToALiveEndpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := startNear(t, put(1)), startNear(t, put(2))
		c := connectTo(t, Config{Endpoints: []string{nowhere(), a.address, "http://" + b.address}})
		for a.count(methodPut) == 0 || b.count(methodPut) == 0 {
			_, err := c.Put(within(t, 2*time.Minute), "k", "v")
			require.NoError(t, err)
		}
		// One of the two servers stops. The next calls go to the other one.
		a.server.GracefulStop()
		began := time.Now()
		for range 20 {
			res, err := c.Put(within(t, 2*time.Minute), "k", "v")
			require.NoError(t, err)
			require.Equal(t, int64(2), res.Header.Revision)
		}
		require.Less(t, time.Since(began), 2*time.Second, "a dead endpoint does not delay calls")
	})
}

func TestEndpoint_UnixSocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", path)
	require.NoError(t, err)
	startFakeOn(t, l, put(7))
	c := connectTo(t, Config{Endpoints: []string{"unix://" + path}})
	res, err := c.Put(within(t, 2*time.Minute), "k", "v")
	require.NoError(t, err)
	require.Equal(t, int64(7), res.Header.Revision)
}

// selfSigned returns a certificate for 127.0.0.1, and a pool that trusts it.
func selfSigned(t *testing.T) (tls.Certificate, *x509.CertPool) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "test"},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	parsed, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(parsed)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, pool
}

func TestTLS(t *testing.T) {
	certificate, pool := selfSigned(t)
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	f := startFakeOn(t, l, put(3), grpc.Creds(credentials.NewTLS(&tls.Config{
		Certificates: []tls.Certificate{certificate}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
	})))
	both := &tls.Config{RootCAs: pool, Certificates: []tls.Certificate{certificate}}
	for _, e := range []string{f.address, "https://" + f.address} {
		c := connectTo(t, Config{Endpoints: []string{e}, TLS: both})
		_, err := c.Put(within(t, 2*time.Minute), "k", "v")
		require.NoError(t, err, e)
	}
	// A server that requires a certificate may close the connection without a reason.
	for want, config := range map[string]Config{
		"certificate signed by unknown authority":      {Endpoints: []string{"https://" + f.address}},
		"context deadline exceeded: ":                  {Endpoints: []string{f.address}, TLS: &tls.Config{RootCAs: pool}},
		"x509: certificate is not valid for any names": {Endpoints: []string{f.address}, TLS: &tls.Config{RootCAs: pool, ServerName: "other"}},
	} {
		c := connectTo(t, config)
		awaitFailure(t, c)
		_, err := c.Put(within(t, 100*time.Millisecond), "k", "v")
		require.ErrorContains(t, err, want)
	}
	require.Equal(t, 2, f.count(methodPut))
}

func TestCall_Metadata(t *testing.T) {
	seen := make(chan metadata.MD, 1)
	f := startFake(t, func(c *received) error {
		md, _ := metadata.FromIncomingContext(c.ctx)
		seen <- md
		return put(1)(c)
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}, Token: "secret"})
	ctx := metadata.AppendToOutgoingContext(WithRequireLeader(within(t, 2*time.Minute)), "mine", "too")
	_, err := c.Put(ctx, "k", "v")
	require.NoError(t, err)
	got := <-seen
	require.Equal(t, []string{"secret"}, got.Get("token"))
	require.Equal(t, []string{"3.7"}, got.Get("client-api-version"))
	require.Equal(t, []string{"true"}, got.Get("hasleader"))
	require.Equal(t, []string{"too"}, got.Get("mine"))
}

// guarded returns the handler of a server with one user. Each token is valid
// for the given number of calls.
func guarded(uses int) func(*received) error {
	var mu sync.Mutex
	left := map[string]int{}
	return func(c *received) error {
		mu.Lock()
		defer mu.Unlock()
		if c.method == methodAuthenticate.path {
			r := &etcdserverpb.AuthenticateRequest{}
			c.request(r)
			if r.Name != "root" || r.Password != "pw" {
				return answer(errs.AuthFailed.Code(), errs.AuthFailed.Error())
			}
			token := string(rune('a' + len(left)))
			left[token] = uses
			return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: token})
		}
		if c.token() == "" {
			return answer(errs.UserEmpty.Code(), errs.UserEmpty.Error())
		}
		if left[c.token()]--; left[c.token()] < 0 {
			return answer(errs.InvalidAuthToken.Code(), errs.InvalidAuthToken.Error())
		}
		return put(1)(c)
	}
}

func TestAUserLogsInAgain(t *testing.T) {
	f := startFake(t, guarded(2))
	c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "root", Password: "pw"})
	for range 6 {
		_, err := c.Put(within(t, 2*time.Minute), "k", "v")
		require.NoError(t, err)
	}
	require.Equal(t, 3, f.count(methodAuthenticate))
	require.Equal(t, 8, f.count(methodPut), "six, and two that were refused")
}

// All tokens become invalid at once, as when a member restarts. One new login
// serves all calls.
func TestOneLoginForAllThatWereRefused(t *testing.T) {
	var mu sync.Mutex
	valid, made := "", 0
	f := startFake(t, func(c *received) error {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case c.method == methodAuthenticate.path:
			made++
			valid = fmt.Sprint("token ", made)
			return c.stream.SendMsg(&etcdserverpb.AuthenticateResponse{Token: valid})
		case c.token() != valid:
			return answer(errs.InvalidAuthToken.Code(), errs.InvalidAuthToken.Error())
		}
		return put(1)(c)
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "root", Password: "pw"})
	mu.Lock()
	valid = "none"
	mu.Unlock()
	var calls sync.WaitGroup
	for range 20 {
		calls.Go(func() {
			for range 10 {
				_, err := c.Put(within(t, 2*time.Minute), "k", "v")
				assert.NoError(t, err)
			}
		})
	}
	calls.Wait()
	require.Equal(t, 2, f.count(methodAuthenticate))
}

func TestLoginsAreBounded(t *testing.T) {
	f := startFake(t, guarded(0))
	c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "root", Password: "pw"})
	_, err := c.Put(within(t, 2*time.Minute), "k", "v")
	require.ErrorIs(t, err, errs.InvalidAuthToken)
	require.Equal(t, 1+maxLogins, f.count(methodAuthenticate))
}

func TestAWrongPasswordFailsNew(t *testing.T) {
	f := startFake(t, guarded(1))
	_, err := New(within(t, 2*time.Minute), Config{Endpoints: []string{f.address}, Username: "root", Password: "wrong"})
	require.ErrorIs(t, err, errs.AuthFailed)
	require.EqualError(t, err, "client: log in: "+errs.AuthFailed.Error())
}

// The client has a user, and the cluster has no authentication at first. When
// it is enabled, the client logs in.
func TestAClusterWithoutAuthentication(t *testing.T) {
	for _, refusal := range []error{
		answer(errs.AuthNotEnabled.Code(), errs.AuthNotEnabled.Error()),
		answer(codes.Unimplemented, "unknown service etcdserverpb.Auth"),
	} {
		var on atomic.Bool
		inside := guarded(5)
		f := startFake(t, func(c *received) error {
			switch {
			case on.Load():
				return inside(c)
			case c.method == methodAuthenticate.path:
				return refusal
			}
			return put(1)(c)
		})
		c := connectTo(t, Config{Endpoints: []string{f.address}, Username: "root", Password: "pw"})
		_, err := c.Put(within(t, 2*time.Minute), "k", "v")
		require.NoError(t, err)
		on.Store(true)
		_, err = c.Put(within(t, 2*time.Minute), "k", "v")
		require.NoError(t, err)
		require.Equal(t, 3, f.count(methodPut))
	}
}

func TestSizesAreBounded(t *testing.T) {
	f := startFake(t, func(c *received) error {
		if err := c.stream.RecvMsg(&etcdserverpb.PutRequest{}); err != nil {
			return err // it has not left the client
		}
		return c.stream.SendMsg(&etcdserverpb.PutResponse{PrevKv: &KeyValue{Value: make([]byte, 2000)}})
	})
	c := connectTo(t, Config{Endpoints: []string{f.address}, MaxCallSendMsgSize: 1000, MaxCallRecvMsgSize: 1000})
	_, err := c.Put(within(t, 2*time.Minute), "k", string(make([]byte, 1001)))
	require.ErrorContains(t, err, "trying to send message larger than max")
	_, err = c.Put(within(t, 2*time.Minute), "k", "v")
	require.ErrorContains(t, err, "received message larger than max")
}

func TestAClosedClient(t *testing.T) {
	f := startFake(t, func(c *received) error {
		<-c.ctx.Done()
		return c.ctx.Err()
	})
	c, err := New(t.Context(), Config{Endpoints: []string{f.address}})
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() {
		_, err := c.Put(t.Context(), "k", "v")
		done <- err
	}()
	require.Eventually(t, func() bool { return f.count(methodPut) == 1 }, time.Minute, time.Millisecond)
	require.NoError(t, c.Close())
	require.ErrorIs(t, <-done, ErrClosed)
	_, err = c.Get(t.Context(), "k")
	require.ErrorIs(t, err, ErrClosed)
}

func TestReach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nobody := nowhere()
		c := connectTo(t, Config{Endpoints: []string{nobody, "unix:///nobody/there"}, DialTimeout: 2 * time.Second})
		began := time.Now()
		err := c.Reach(t.Context())
		require.ErrorContains(t, err, "within 2s no connection to "+nobody+", unix:///nobody/there: ")
		require.Regexp(t, "connection refused|no such file", err)
		require.NotErrorIs(t, err, context.DeadlineExceeded, "the caller's context lives")
		require.GreaterOrEqual(t, time.Since(began), 2*time.Second, "it may be starting")
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, c.Reach(ended), context.Canceled)

		// A server that accepts connections and never answers.
		l := listenNear(t, nowhere())
		defer l.Close()
		go func() {
			for _, err := l.Accept(); err == nil; {
				_, err = l.Accept()
			}
		}()
		c = connectTo(t, Config{Endpoints: []string{l.Addr().String()}, DialTimeout: 200 * time.Millisecond})
		require.ErrorContains(t, c.Reach(t.Context()), "no connection to "+l.Addr().String())

		f := startNear(t, put(1))
		c = connectTo(t, Config{Endpoints: []string{nobody, f.address}})
		require.NoError(t, c.Reach(t.Context()))
		require.Zero(t, f.count(methodWatch), "nothing is sent")
		f.server.Stop()
		c = connectTo(t, Config{Endpoints: []string{f.address}})
		late := make(chan error, 1)
		go func() { late <- c.Reach(t.Context()) }()
		startFakeOn(t, listenNear(t, f.address), put(1))
		require.NoError(t, <-late, "one that comes late")
	})
}

func TestClose_EndsACallAtARemovedEndpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startNear(t, func(c *received) error { <-c.ctx.Done(); return nil })
		c := connectTo(t, Config{Endpoints: []string{a.address}})
		done := make(chan error, 1)
		ctx := within(t, time.Hour)
		go func() { _, err := c.Put(ctx, "k", "v"); done <- err }()
		synctest.Wait()
		require.NoError(t, c.SetEndpoints(startNear(t, well(1)).address))
		synctest.Wait()
		c.Close()
		require.ErrorIs(t, <-done, ErrClosed)
	})
}
