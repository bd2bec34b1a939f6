package gateway

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"

	"etcd.alt/internal/srv/srvtest"
	"etcd.alt/test/member"
)

// greeter accepts connections at an address, and answers each line with its own name.
func greeter(t *testing.T, name, address string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", address)
	require.NoError(t, err)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				for in := bufio.NewReader(c); ; {
					line, err := in.ReadString('\n')
					if err != nil {
						fmt.Fprintf(c, "%s: bye\n", name)
						return
					}
					fmt.Fprintf(c, "%s: %s", name, line)
				}
			}()
		}
	}()
	t.Cleanup(func() { l.Close() })
	return l
}

// start runs a gateway, and returns its address.
func start(t *testing.T, o Options) string {
	t.Helper()
	o.Logger = zaptest.NewLogger(t)
	g, err := New(o)
	require.NoError(t, err)
	g.dialTimeout = time.Minute // a busy machine may connect late; closed ports refuse at once
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	served := make(chan error, 1)
	go func() { served <- g.Serve(l) }()
	t.Cleanup(func() {
		g.Close()
		require.NoError(t, <-served)
	})
	return l.Addr().String()
}

// ask sends a line over a new connection, ends its half, and returns all that comes back.
func ask(t *testing.T, address string) string {
	t.Helper()
	c, err := net.Dial("tcp", address)
	require.NoError(t, err)
	defer c.Close()
	require.NoError(t, c.SetDeadline(time.Now().Add(time.Minute)))
	fmt.Fprintln(c, "hello")
	require.NoError(t, c.(*net.TCPConn).CloseWrite())
	answer, err := io.ReadAll(c)
	require.NoError(t, err)
	return string(answer)
}

func TestGateway_LeavesOutDeadEndpointsAndTriesThemAgain(t *testing.T) {
	a, b := greeter(t, "a", member.FreeAddress(t)), greeter(t, "b", member.FreeAddress(t))
	gateway := start(t, Options{Endpoints: []string{a.Addr().String(), b.Addr().String()}, RetryDelay: 20 * time.Millisecond})
	fromA, fromB := "a: hello\na: bye\n", "b: hello\nb: bye\n"
	require.ElementsMatch(t, []string{fromA, fromB}, []string{ask(t, gateway), ask(t, gateway)}, "endpoints take turns")

	require.NoError(t, a.Close())
	for range 4 {
		require.Equal(t, fromB, ask(t, gateway))
	}
	greeter(t, "a", a.Addr().String())
	require.Eventually(t, func() bool { return ask(t, gateway) == fromA }, time.Minute, 10*time.Millisecond, "a is back")
}

func TestGateway_TriesDeadEndpointsIfNoOtherIsLeft(t *testing.T) {
	a := greeter(t, "a", member.FreeAddress(t))
	gateway := start(t, Options{Endpoints: []string{a.Addr().String()}, RetryDelay: time.Hour})
	require.NoError(t, a.Close())
	c, err := net.Dial("tcp", gateway)
	require.NoError(t, err)
	defer c.Close()
	rest, _ := io.ReadAll(c)
	require.Empty(t, rest, "the connection is closed")
	greeter(t, "a", a.Addr().String())
	require.Equal(t, "a: hello\na: bye\n", ask(t, gateway))
}

func TestGateway_VerifiesAnEndpointAtOnceIfNoOtherIsLeft(t *testing.T) {
	gateway := start(t, Options{Endpoints: []string{member.FreeAddress(t)}, RetryDelay: time.Hour, Unverified: map[string]func(context.Context) error{
		greeter(t, "late", member.FreeAddress(t)).Addr().String():   func(context.Context) error { return nil },
		greeter(t, "forged", member.FreeAddress(t)).Addr().String(): func(context.Context) error { return io.EOF },
	}})
	for range 3 {
		require.Equal(t, "late: hello\nlate: bye\n", ask(t, gateway))
	}
}

func TestGateway_BoundsItsConnections(t *testing.T) {
	gateway := start(t, Options{Endpoints: []string{greeter(t, "a", member.FreeAddress(t)).Addr().String()}, RetryDelay: time.Hour, Connections: 1})
	first, err := net.Dial("tcp", gateway)
	require.NoError(t, err)
	fmt.Fprintln(first, "hello")
	line, err := bufio.NewReader(first).ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "a: hello\n", line)

	second, err := net.Dial("tcp", gateway)
	require.NoError(t, err)
	defer second.Close()
	_, err = second.Read(make([]byte, 1))
	require.Error(t, err)

	first.Close()
	require.Eventually(t, func() bool {
		c, err := net.Dial("tcp", gateway)
		require.NoError(t, err)
		defer c.Close()
		fmt.Fprintln(c, "hello")
		_, err = c.Read(make([]byte, 1))
		return err == nil
	}, time.Minute, 10*time.Millisecond, "there is room again")
}

func TestSettings_Addresses(t *testing.T) {
	s := settings{endpoints: []string{"127.0.0.1:1", "https://a.test:2/", "http://[::1]:3"}}
	all, err := s.addresses(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"127.0.0.1:1", "a.test:2", "[::1]:3"}, all)

	s.endpoints = []string{"127.0.0.1"}
	_, err = s.addresses(t.Context())
	require.ErrorContains(t, err, `"127.0.0.1": expected host:port or a URL`)

	s.discoverySRV = "plain.test"
	s.resolver = srvtest.Resolver(t, map[string][]net.SRV{"_etcd-client._tcp.plain.test": {{Target: "a.plain.test", Port: 7}}})
	_, err = s.addresses(t.Context())
	require.ErrorContains(t, err, "--discovery-srv=plain.test", "records without TLS are not trusted")
	s.insecureDiscovery = true
	all, err = s.addresses(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"a.plain.test:7"}, all)
}

func TestCommand_ServesUntilItsContextEnds(t *testing.T) {
	endpoint := greeter(t, "a", member.FreeAddress(t))
	ctx, stop := context.WithCancel(t.Context())
	ready := make(chan net.Addr, 1)
	cmd := Command(zaptest.NewLogger(t), func(at net.Addr) { ready <- at })
	cmd.SetArgs([]string{"start", "--listen-addr", member.FreeAddress(t), "--endpoints", "http://" + endpoint.Addr().String()})
	ended := make(chan error, 1)
	go func() { ended <- cmd.ExecuteContext(ctx) }()
	require.Equal(t, "a: hello\na: bye\n", ask(t, (<-ready).String()))
	stop()
	require.NoError(t, <-ended)
}

// shaker answers TLS handshakes at an address, with a certificate of ca for this common name.
func shaker(t *testing.T, ca *member.Authority, name, address string) {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(ca.Issue(name))
	require.NoError(t, err)
	l, err := tls.Listen("tcp", address, &tls.Config{Certificates: []tls.Certificate{pair}})
	require.NoError(t, err)
	var tasks sync.WaitGroup
	tasks.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			tasks.Go(func() {
				defer c.Close()
				io.Copy(io.Discard, c)
			})
		}
	})
	t.Cleanup(func() {
		l.Close()
		tasks.Wait()
	})
}

// A member that starts after the gateway gets clients. A host with a certificate of another CA gets none.
func TestSettings_VerifiesLateEndpoints(t *testing.T) {
	ca := member.NewAuthority(t, "ca")
	early, late, forged := member.FreeAddress(t), member.FreeAddress(t), member.FreeAddress(t)
	shaker(t, ca, "early", early)
	shaker(t, member.NewAuthority(t, "other"), "forged", forged)
	var records []net.SRV
	for _, address := range []string{early, late, forged} {
		records = append(records, net.SRV{Target: "localhost", Port: netip.MustParseAddrPort(address).Port()})
	}
	s := settings{listenAddr: member.FreeAddress(t), retryDelay: 10 * time.Millisecond, discoverySRV: "a.test", trustedCAFile: ca.File(),
		resolver: srvtest.Resolver(t, map[string][]net.SRV{"_etcd-client-ssl._tcp.a.test": records})}
	events := make(chan error, 2)
	go func() { events <- s.run(t.Context(), zaptest.NewLogger(t), func(net.Addr) { events <- nil }) }()
	require.NoError(t, <-events)
	t.Cleanup(func() { require.NoError(t, <-events) })

	shaker(t, ca, "late", late)
	seen := map[string]int{}
	connect := func() {
		c, err := tls.Dial("tcp", s.listenAddr, &tls.Config{InsecureSkipVerify: true})
		require.NoError(t, err)
		seen[c.ConnectionState().PeerCertificates[0].Subject.CommonName]++
		c.Close()
	}
	for began := time.Now(); seen["late"] == 0; time.Sleep(time.Millisecond) {
		require.Less(t, time.Since(began), time.Minute)
		connect()
	}
	clear(seen)
	for range 12 {
		connect()
	}
	require.Equal(t, map[string]int{"early": 6, "late": 6}, seen)
}

func TestHostPort_KeepsTheZone(t *testing.T) {
	for _, text := range []string{"[fe80::1%eth0]:1", "http://[fe80::1%25eth0]:1"} {
		address, err := hostPort(text)
		require.NoError(t, err)
		require.Equal(t, "[fe80::1%eth0]:1", address)
	}
}

func TestGateway_DoesNotWaitForALookupThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, err := New(Options{Endpoints: []string{"hangs:1", "slow:1"}, RetryDelay: time.Hour, Logger: zaptest.NewLogger(t)})
		require.NoError(t, err)
		defer g.Close()
		const lookup = 5 * time.Second
		g.dialTCP = func(ctx context.Context, address string) (net.Conn, error) {
			select {
			case <-time.After(map[string]time.Duration{"hangs:1": time.Minute, "slow:1": lookup}[address]):
				c, _ := net.Pipe()
				return c, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		for _, takes := range []time.Duration{dialTimeout + lookup, lookup, lookup} {
			began := time.Now()
			require.NoError(t, g.connect().Close())
			require.Equal(t, takes, time.Since(began))
		}
	})
}

// The kernel of a paused member accepts connections and never closes them. A client that gives up must not keep its slot.
