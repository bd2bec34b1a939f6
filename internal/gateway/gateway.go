// Package gateway implements "etcd gateway": it forwards TCP connections to the members of a
// cluster. It does not look at the bytes, so TLS and authentication stay between the client and
// the member.
package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"etcd.alt/internal/dial"
	"etcd.alt/internal/listen"
)

// dialTimeout is the default of Gateway.dialTimeout.
const dialTimeout = 3 * time.Second

// Options are the settings of a Gateway.
type Options struct {
	// Endpoints are the addresses of the members as host:port. There must be at least one.
	Endpoints []string
	// Unverified has further endpoints. Each gets clients only after its function has returned nil. Until then, the
	// function is called every RetryDelay, and for each client that reaches no other endpoint in time. The calls may be concurrent.
	Unverified map[string]func(context.Context) error
	// RetryDelay is the time between two attempts to reach an endpoint that is down.
	RetryDelay time.Duration
	// Connections is the number of clients that may be connected at once; 0 for any number.
	Connections int
	Logger      *zap.Logger
}

// Gateway forwards connections. Serve runs it, and Close ends it.
type Gateway struct {
	options   Options
	endpoints []*endpoint
	// dialTimeout bounds one attempt to connect to an address. An endpoint that does not answer at
	// all must not hold up a client for the minutes that the kernel would try.
	dialTimeout time.Duration
	dialTCP     func(ctx context.Context, address string) (net.Conn, error) // tests replace it
	turn        atomic.Uint64                                               // round-robin counter over endpoints
	ctx         context.Context
	cancel      context.CancelFunc
	tasks       sync.WaitGroup

	mu struct {
		sync.Mutex
		closed bool
		open   map[io.Closer]struct{} // listeners, and both sides of connections
		count  int                    // number of connected clients
	}
}

// endpoint is a member's address, and whether the last attempt to connect to it has failed.
type endpoint struct {
	address    string
	down       atomic.Bool
	unverified atomic.Bool
}

// New returns a Gateway without listeners; see Serve. It retries endpoints that are down, until it
// is closed.
func New(o Options) (*Gateway, error) {
	if len(o.Endpoints) == 0 {
		return nil, errors.New("no endpoints")
	}
	if o.RetryDelay <= 0 {
		return nil, fmt.Errorf("the retry delay must be positive, got %v", o.RetryDelay)
	}
	g := &Gateway{options: o, dialTimeout: dialTimeout}
	g.dialTCP = func(ctx context.Context, address string) (net.Conn, error) {
		return dial.Dialer{Timeout: g.dialTimeout}.DialTCP(ctx, address)
	}
	for _, address := range o.Endpoints {
		g.endpoints = append(g.endpoints, &endpoint{address: address})
	}
	for address := range o.Unverified {
		e := &endpoint{address: address}
		e.down.Store(true)
		e.unverified.Store(true)
		g.endpoints = append(g.endpoints, e)
	}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.mu.open = map[io.Closer]struct{}{}
	g.tasks.Go(g.routineRetry)
	return g, nil
}

// Serve accepts connections from l until the Gateway or l is closed. It returns nil if the
// Gateway was closed. It closes l.
func (g *Gateway) Serve(l net.Listener) error {
	l = listen.Steady(l, g.options.Logger)
	if !g.hold(l) {
		return nil
	}
	defer g.release(l)
	for {
		c, err := l.Accept()
		if err != nil {
			if g.ctx.Err() != nil {
				return nil
			}
			return err
		}
		if !g.admit(c) {
			c.Close()
			continue
		}
		go func() {
			defer g.leave(c)
			g.forward(c)
		}()
	}
}

// Close ends all connections, and returns when all goroutines of the Gateway have ended.
func (g *Gateway) Close() {
	g.mu.Lock()
	g.mu.closed = true
	g.cancel()
	for c := range g.mu.open {
		c.Close()
	}
	g.mu.Unlock()
	g.tasks.Wait()
}

// hold registers c to be closed by Close. If the Gateway is closed already, it closes c and returns
// false.
func (g *Gateway) hold(c io.Closer) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.closed {
		c.Close()
		return false
	}
	g.mu.open[c] = struct{}{}
	return true
}

// release closes c and unregisters it.
func (g *Gateway) release(c io.Closer) {
	c.Close()
	g.mu.Lock()
	delete(g.mu.open, c)
	g.mu.Unlock()
}

// admit registers a client; the caller must call leave later. It returns false if too many clients are connected or
// the Gateway is closed.
func (g *Gateway) admit(c net.Conn) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.closed {
		return false
	}
	if most := g.options.Connections; most > 0 && g.mu.count >= most {
		g.options.Logger.Warn("rejected connection", zap.Stringer("remote-addr", c.RemoteAddr()), zap.Error(listen.FullError{Limit: most}))
		return false
	}
	g.mu.count++
	g.mu.open[c] = struct{}{}
	g.tasks.Add(1) // under the lock, so before Close waits
	return true
}

func (g *Gateway) leave(c net.Conn) {
	g.release(c)
	g.mu.Lock()
	g.mu.count--
	g.mu.Unlock()
	g.tasks.Done()
}

// connect returns a connection to the next endpoint that is up. If none is reached in time, it tries the endpoints that
// were down before, and then the unverified ones. It dials no endpoint twice, and returns nil if all fail.
func (g *Gateway) connect() net.Conn {
	first := int(g.turn.Add(1) - 1)
	var up, down, unverified []*endpoint
	for _, e := range g.endpoints {
		switch {
		case e.unverified.Load():
			unverified = append(unverified, e)
		case e.down.Load():
			down = append(down, e)
		default:
			up = append(up, e)
		}
	}
	var order []*endpoint
	for _, list := range [][]*endpoint{up, down, unverified} {
		for i := range list {
			order = append(order, list[(first+i)%len(list)])
		}
	}
	// A lookup may take longer than dialTimeout. It continues beside the next attempt, because that lookup may be as slow.
	took := make([]time.Duration, len(order))
	c, winner, err := dial.First(g.ctx, len(order), g.dialTimeout, func(ctx context.Context, i int) (net.Conn, error) {
		defer func(began time.Time) { took[i] = time.Since(began) }(time.Now())
		return g.dial(ctx, order[i])
	})
	if err == nil {
		for i, e := range order[:min(winner, len(up))] {
			if took[i] >= g.dialTimeout {
				g.record(e, errOvertaken)
			}
		}
		return c
	}
	if g.ctx.Err() == nil {
		g.options.Logger.Warn("closed a connection: no endpoint can be reached", zap.Strings("endpoints", g.options.Endpoints))
	}
	return nil
}

var errOvertaken = errors.New("another endpoint has answered first")

// dial connects to an endpoint. Unless ctx ends, it records whether the endpoint is up.
func (g *Gateway) dial(ctx context.Context, e *endpoint) (net.Conn, error) {
	if e.unverified.Load() {
		if err := g.options.Unverified[e.address](ctx); err != nil {
			return nil, err
		}
		e.unverified.Store(false)
	}
	c, err := g.dialTCP(ctx, e.address)
	if ctx.Err() != nil {
		if err == nil {
			c.Close()
		}
		return nil, ctx.Err()
	}
	g.record(e, err)
	return c, err
}

// record notes the result of an attempt to reach an endpoint, and logs a change.
func (g *Gateway) record(e *endpoint, err error) {
	switch was := e.down.Swap(err != nil); {
	case err != nil && !was:
		g.options.Logger.Warn("deactivated endpoint", zap.String("endpoint", e.address), zap.Duration("retry-delay", g.options.RetryDelay), zap.Error(err))
	case err == nil && was:
		g.options.Logger.Info("reactivated endpoint", zap.String("endpoint", e.address))
	}
}

// routineRetry tries the endpoints that are down. It ends with the Gateway.
func (g *Gateway) routineRetry() {
	ticker := time.NewTicker(g.options.RetryDelay)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-g.ctx.Done():
			return
		}
		var attempts sync.WaitGroup
		for _, e := range g.endpoints {
			if e.down.Load() {
				attempts.Go(func() {
					if c, err := g.dial(g.ctx, e); err == nil {
						c.Close()
					}
				})
			}
		}
		attempts.Wait()
	}
}
