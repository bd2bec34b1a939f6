package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"etcd.alt/internal/cert"
	"etcd.alt/internal/dial"
	"etcd.alt/internal/recipe"
)

// ErrClosed is returned by calls of a Client that was closed.
var ErrClosed = errors.New("client: closed")

// reconnect is the backoff between attempts to reach an endpoint.
var reconnect = backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 3 * time.Second}

// spread is the gRPC service config that selects the client's load balancing policy.
const spread = `{"loadBalancingConfig":[{"` + policy + `":{}}]}`

// Client is a client of a cluster. New creates it, and Close ends its goroutines.
type Client struct {
	*shared
	space  string   // the namespace: a prefix of all keys
	order  *order   // nil unless reads are ordered
	leases *leasing // nil unless keys are cached under leases
}

// shared has the fields that a client shares with the clients derived from it by Namespace, Ordered
// and Leasing.
type shared struct {
	config  Config
	members *directory
	conn    *grpc.ClientConn
	auth    *login // nil if there is neither user nor token
	logger  *zap.Logger
	closing sync.Once
	closed  chan struct{} // closed by Close
	syncing chan struct{} // has one element during a Sync
	tasks   recipe.Tasks  // goroutines of watches, of keeper and of sessions
	watches watches
	keeper  keeper
}

// New returns a client. If Config has a user, New logs in; ctx and DialTimeout bound the login.
// Otherwise New does not wait for a connection, so it succeeds even if no member is reachable. See
// Reach.
func New(ctx context.Context, config Config) (*Client, error) {
	if err := config.validate(); err != nil {
		return nil, err
	}
	config = config.withDefaults()
	endpoints, err := parseEndpoints(config.Endpoints, config.tls())
	if err != nil {
		return nil, err
	}
	c := &Client{shared: &shared{config: config, members: &directory{all: endpoints}, auth: newLogin(config), logger: config.Logger, closed: make(chan struct{}), syncing: make(chan struct{}, 1)}}
	if c.conn, err = c.connect(c.members); err != nil {
		return nil, err
	}
	if config.Username != "" {
		if err := c.logInFirst(ctx); err != nil {
			c.Close() // the login may have started checks of members
			return nil, fmt.Errorf("client: log in: %w", err)
		}
	}
	if config.AutoSyncInterval > 0 {
		c.tasks.Go(c.routineSync)
	}
	return c, nil
}

// connect returns a gRPC connection that balances over the endpoints of d. The caller closes it.
func (c *Client) connect(d *directory) (*grpc.ClientConn, error) {
	backlog := new(dial.Backlog)
	options := []grpc.DialOption{
		grpc.WithResolvers(d),
		grpc.WithDefaultServiceConfig(spread),
		grpc.WithContextDialer(dial.Dialer{Timeout: c.config.DialTimeout, Silence: c.silence()}.Dial),
		grpc.WithTransportCredentials(backlog.Wrap(countingCredentials{dial.FirstByteWithin(c.config.DialTimeout, c.credentials(d.secure()))})),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: c.attemptTimeout()}),
		grpc.WithDefaultCallOptions(
			grpc.WaitForReady(true),
			grpc.ForceCodecV2(newCodec()),
			grpc.MaxCallSendMsgSize(c.config.MaxCallSendMsgSize),
			grpc.MaxCallRecvMsgSize(c.config.MaxCallRecvMsgSize),
		),
	}
	if c.config.DialKeepAliveTime > 0 {
		options = append(options, grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time:                c.config.DialKeepAliveTime,
			Timeout:             c.config.DialKeepAliveTimeout,
			PermitWithoutStream: c.config.PermitWithoutStream,
		}))
	}
	options = append(options, c.config.DialOptions...)
	options = append(options, backlog.Unary(requestSize), backlog.Streams(requestSize))
	conn, err := grpc.NewClient(scheme+":///members", options...)
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	conn.Connect()
	return conn, nil
}

// leastSilence is the shortest time after which a connection ends if its host acknowledges nothing.
const leastSilence = 10 * time.Second

// silence returns dial.Dialer.Silence. With pings, gRPC sets a limit of its own.
func (c *Client) silence() time.Duration {
	if c.config.DialKeepAliveTime > 0 {
		return 0
	}
	return max(c.config.DialTimeout, leastSilence)
}

// attemptTimeout limits an attempt to connect, with its lookup and its handshakes.
func (c *Client) attemptTimeout() time.Duration {
	if len(c.config.DialOptions) > 0 { // they may replace the dialer and the credentials, which have the shorter limits
		return c.config.DialTimeout
	}
	return max(c.config.DialTimeout, dial.LookupTimeout)
}

func (c *Client) credentials(secure bool) credentials.TransportCredentials {
	if !secure {
		return insecure.NewCredentials()
	}
	if c.config.GetTLS != nil {
		return cert.Credentials(c.config.GetTLS)
	}
	if c.config.TLS == nil {
		return credentials.NewTLS(&tls.Config{MinVersion: tls.VersionTLS12})
	}
	return credentials.NewTLS(c.config.TLS.Clone())
}

func (c *Client) isClosed() bool {
	select {
	case <-c.closed:
		return true
	default:
		return false
	}
}

// Close ends all calls and watches with ErrClosed, stops keeping leases alive, and closes the
// connections. It returns when all goroutines of the client and of its sessions have ended. It
// may be called more than once.
func (c *Client) Close() error {
	var err error
	c.closing.Do(func() {
		close(c.closed)
		c.keeper.halt()
		err = c.conn.Close()
		c.tasks.End()
	})
	return err
}
