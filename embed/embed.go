package embed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"etcd.alt/client"
	"etcd.alt/server"
)

// Config describes a member. Only Dir is required.
type Config struct {
	// Dir is the data directory, unless Flags name another one. It is created if it does not exist.
	Dir string
	// Name is the name of the member in its cluster; "default" if it is empty. Give each member its own name, at each start.
	Name string
	// Flags are further settings, as on the command line of the program etcd. The flags for log output
	// have no effect; see Logger.
	Flags []string
	// ClientListeners accept client connections, in addition to the in-memory connections of NewClient. They
	// replace the flag --listen-client-urls. Their addresses are published unless --advertise-client-urls is given.
	// A listener on a wildcard address needs that flag for clients on other machines. The listeners use TLS if
	// --cert-file or --auto-tls is given. The member closes them, unless Start returns an error.
	ClientListeners []net.Listener
	// PeerListeners serve the other members of the cluster in the same way. They replace the flag
	// --listen-peer-urls. Their addresses are published unless --initial-advertise-peer-urls is
	// given. They speak TLS if --peer-cert-file or --peer-auto-tls is given.
	PeerListeners []net.Listener
	// Logger receives the member's log. If it is nil, nothing is logged. While it blocks, the member may stop serving.
	Logger *zap.Logger
}

// memory is the URL of the listener for clients of NewClient.
var memory = url.URL{Scheme: "unix", Host: "in-process"}

// ownMemory returns the URL that a member without client listeners publishes. A member with peers adds a hash of its name
// and peer URLs, so that a call for one member cannot reach another one. The advertised peer URLs alone are not enough,
// because their flag may be missing after the first start.
func ownMemory(s *server.Config) url.URL {
	own := memory
	if len(s.ListenPeerURLs) > 0 {
		sum := fnv.New64a()
		io.WriteString(sum, s.Name)
		for _, u := range slices.Concat(s.ListenPeerURLs, s.InitialAdvertisePeerURLs) {
			io.WriteString(sum, u.String())
		}
		own.Host += fmt.Sprintf("-%x", sum.Sum64())
	}
	return own
}

// memoryBuffer is the size of the buffer for each direction of an in-memory connection.
const memoryBuffer = 256 << 10

// settings returns the server's configuration and warnings about it. A member that is started with this
// configuration closes all listeners.
func (c *Config) settings(inside net.Listener) (*server.Config, []string, error) {
	s, warnings, err := server.Parse(c.Flags, nil, io.Discard)
	if err != nil {
		return nil, nil, err
	}
	// Dir and Name are not passed as flags, because flags are ignored with --config-file.
	s.DataDir = cmp.Or(s.DataDir, c.Dir)
	if !s.Given("name") {
		s.Name = cmp.Or(c.Name, s.Name)
	}
	s.LogLevel = server.Default().LogLevel // the level debug would also serve the profiles of the program
	open := map[string]net.Listener{memory.String(): inside}
	take := func(listeners []net.Listener, secure bool, flag string, listen *[]url.URL) error {
		if len(listeners) > 0 && s.Given(flag) {
			return fmt.Errorf("embed: there are listeners and --%s: only one may be given", flag)
		}
		if !s.Given(flag) {
			*listen = nil
		}
		for _, l := range listeners {
			u := url.URL{Scheme: "http", Host: l.Addr().String()}
			if l.Addr().Network() == "unix" {
				u = url.URL{Scheme: "unix", Path: l.Addr().String()}
			}
			if secure {
				u.Scheme += "s"
			}
			open[u.String()] = l
			*listen = append(*listen, u)
		}
		return nil
	}
	if err := errors.Join(
		take(c.ClientListeners, s.ClientCertFile != "" || s.ClientAutoTLS, "listen-client-urls", &s.ListenClientURLs),
		take(c.PeerListeners, s.PeerCertFile != "" || s.PeerAutoTLS, "listen-peer-urls", &s.ListenPeerURLs),
	); err != nil {
		return nil, nil, err
	}
	if len(c.PeerListeners) > 0 && !s.Given("initial-advertise-peer-urls") {
		s.InitialAdvertisePeerURLs = s.ListenPeerURLs
	}
	if !s.Given("advertise-client-urls") {
		s.AdvertiseClientURLs = s.ListenClientURLs
		if len(s.ListenClientURLs) == 0 {
			s.AdvertiseClientURLs = []url.URL{ownMemory(s)}
		}
	}
	s.ListenClientURLs = append(s.ListenClientURLs, memory)
	s.Listen = func(u url.URL) (net.Listener, error) { return open[u.String()], nil }
	return s, warnings, s.Validate()
}

// Member is a member that runs in this process.
type Member struct {
	inside *bufconn.Listener
	host   string // of the URL from ownMemory
	cancel context.CancelFunc
	ready  chan struct{}
	done   chan struct{}
	closed chan struct{} // the data directory is closed

	ending   sync.Once
	err      error // set before done is closed
	closeErr error // set before closed is closed
}

// Start starts a member. It returns an error only if the configuration is invalid. Other errors,
// such as a port in use, end the member: see Done and Err.
func Start(c Config) (*Member, error) {
	if c.Dir == "" {
		return nil, errors.New("embed: Dir is empty")
	}
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	m := &Member{inside: bufconn.Listen(memoryBuffer), ready: make(chan struct{}), done: make(chan struct{}), closed: make(chan struct{})}
	settings, warnings, err := c.settings(m.inside)
	if err != nil {
		return nil, err
	}
	m.host = ownMemory(settings).Host
	for _, w := range warnings {
		c.Logger.Warn(w)
	}
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel = cancel
	go func() {
		defer close(m.closed)
		m.run(ctx, settings, c.Logger)
		for _, l := range slices.Concat(c.ClientListeners, c.PeerListeners) {
			l.Close() // in case the member ended before it took over the listener
		}
	}()
	return m, nil
}

func (m *Member) run(ctx context.Context, settings *server.Config, logger *zap.Logger) {
	s, err := server.Start(ctx, settings, logger)
	if err != nil {
		var unclean interface{ CloseError() error }
		if errors.As(err, &unclean) {
			m.closeErr = unclean.CloseError()
		}
		if ctx.Err() != nil {
			err = nil
		}
		m.inside.Close()
		m.end(err)
		return
	}
	close(m.ready)
	select {
	case <-ctx.Done():
	case err := <-s.Failed():
		m.end(err) // before Close, which the failed part may block
	}
	m.closeErr = s.Close()
	m.end(nil)
}

// end closes done. Only the first error counts.
func (m *Member) end(err error) {
	m.ending.Do(func() {
		m.err = err
		close(m.done)
	})
}

// Ready returns a channel that is closed when the member serves clients.
func (m *Member) Ready() <-chan struct{} { return m.ready }

// Done returns a channel that is closed when the member has ended. Close must still be called.
func (m *Member) Done() <-chan struct{} { return m.done }

// Err returns why the member has ended. It returns nil while the member runs, and if Close ended it.
func (m *Member) Err() error {
	select {
	case <-m.done:
		return m.err
	default:
		return nil
	}
}

// ErrClosed is returned by WaitReady if the member was closed.
var ErrClosed = errors.New("embed: the member was closed")

// WaitReady blocks until the member serves clients. It returns an error if ctx ends first. If the member has ended, it
// returns Err or ErrClosed, even if the member was ready before.
func (m *Member) WaitReady(ctx context.Context) error {
	select {
	case <-m.ready:
	case <-m.done:
	case <-ctx.Done():
	}
	// A select chooses at random among closed channels.
	select {
	case <-m.done:
		return cmp.Or(m.err, ErrClosed)
	default:
	}
	select {
	case <-m.ready:
		return nil
	default:
		return ctx.Err()
	}
}

// NewClient returns a client that reaches this member over an in-memory connection. The endpoints and
// TLS settings of config are ignored; all other fields are optional. The caller closes the client
// before the member. Calls that name an endpoint, such as Status, go to that endpoint. They fail for another member that
// has no client listeners.
func (m *Member) NewClient(ctx context.Context, config client.Config) (*client.Client, error) {
	config.Endpoints, config.TLS, config.GetTLS = []string{memory.String()}, nil, nil
	config.DialOptions = append(config.DialOptions[:len(config.DialOptions):len(config.DialOptions)],
		grpc.WithContextDialer(m.dial))
	return client.New(ctx, config)
}

// dial opens an in-memory connection if address names this member's in-process listener. It dials any other address
// as usual.
func (m *Member) dial(ctx context.Context, address string) (net.Conn, error) {
	path, unix := strings.CutPrefix(address, "unix:")
	switch {
	case unix && (path == memory.Host || path == m.host):
		return m.inside.DialContext(ctx)
	case unix && strings.HasPrefix(path, memory.Host+"-"):
		return nil, fmt.Errorf("embed: %s is another member without client listeners: use a client of that member", path)
	case unix:
		return (&net.Dialer{}).DialContext(ctx, "unix", path)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", address)
}

// Close stops the member. It returns when the data directory is closed; the package documentation has the exceptions. It may be called more than
// once. If the member leads a cluster, it first transfers its leadership.
func (m *Member) Close() error {
	m.cancel()
	<-m.closed
	return m.closeErr
}
