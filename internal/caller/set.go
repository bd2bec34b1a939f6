package caller

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/status"

	"etcd.alt/internal/dial"
	"etcd.alt/internal/rpc"
)

// Target is a server.
type Target struct {
	Address string // host:port, or unix:PATH
	Name    string // the :authority of requests; the certificate must be valid for it
}

// Keepalive has the settings of probes. A server is probed only while calls are open, and until it has sent its settings.
type Keepalive struct {
	Time    time.Duration // silence after which a server is pinged; 0 for never
	Timeout time.Duration // silence after the ping that closes the connection
}

// Answerer gets the answer to a call.
type Answerer interface {
	// Answered is called at most once, with the message or an error. It must not block. Replies written
	// through b are batched with the replies to the other answers that arrived in the same read.
	Answered(b *rpc.Batch, message []byte, err *status.Status)
	// ReserveReply reports whether a large answer may be received now. If not, the call is cancelled, and Answered is not
	// called. Leaving the answer queued at the server would delay the other calls of the connection. After a result
	// of true, it is called again with the same size for each MiB that arrives, so that it can still cancel the call.
	ReserveReply(size int) bool
}

// Set has a connection to each of its servers. New makes it, and Close ends it.
type Set struct {
	tls    func() *tls.Config // nil without TLS
	probes Keepalive
	logger *zap.Logger
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup
	ready  atomic.Pointer[[]*conn]
	turn   atomic.Uint32

	mu      sync.Mutex
	targets map[Target]context.CancelFunc
}

// New returns a Set without servers. config returns the TLS configuration for each new connection. If
// config is nil, TLS is not used.
func New(config func() *tls.Config, probes Keepalive, logger *zap.Logger) *Set {
	s := &Set{tls: config, probes: probes, logger: logger, targets: map[Target]context.CancelFunc{}}
	s.ready.Store(&[]*conn{})
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// SetTargets replaces the servers. Connections to servers that are in both lists stay. The others are closed after
// their open calls.
func (s *Set) SetTargets(targets []Target) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for t, cancel := range s.targets {
		if !slices.Contains(targets, t) {
			cancel()
			delete(s.targets, t)
		}
	}
	for _, t := range targets {
		if s.targets[t] == nil && s.ctx.Err() == nil {
			ctx, cancel := context.WithCancel(s.ctx)
			s.targets[t] = cancel
			s.tasks.Go(func() { s.routineConnect(ctx, t) })
		}
	}
}

// Close ends all connections, and returns when all goroutines of the Set have ended.
func (s *Set) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.tasks.Wait()
}

// NextTurn returns a number for Send. Consecutive numbers choose the servers in turn.
func (s *Set) NextTurn() uint32 { return s.turn.Add(1) }

// Send queues a request for the next Flush. If no connection can accept it now, Send returns false and never calls the
// Answerer. block comes from HeaderBlock. Neither block nor message is retained. A server that has open calls and has
// been silent for more than a second (see stuck) is the last choice.
func (s *Set) Send(turn uint32, block, message []byte, a Answerer) bool {
	conns := *s.ready.Load()
	first := int(turn % uint32(max(len(conns), 1)))
	if len(conns) > 1 {
		for i := range conns {
			if c := conns[(first+i)%len(conns)]; !c.isStuck() && c.send(block, message, a) {
				return true
			}
		}
	}
	for i := range conns {
		if conns[(first+i)%len(conns)].send(block, message, a) {
			return true
		}
	}
	return false
}

// Flush starts sending all requests that Send has queued. It does not wait for the sockets.
func (s *Set) Flush() {
	for _, c := range *s.ready.Load() {
		c.flush()
	}
}

const (
	dialTimeout          = 3 * time.Second
	firstPause, maxPause = 50 * time.Millisecond, 2 * time.Second
)

// routineConnect keeps a connection to a server until ctx ends. It logs the start and the end of each outage, and
// its first TLS error: a server that restarts with a wrong certificate refuses connections at first.
func (s *Set) routineConnect(ctx context.Context, t Target) {
	logger, down, saidTLS := s.logger.With(zap.String("endpoint", t.Address)), false, false
	for pause := firstPause; ctx.Err() == nil; pause = min(2*pause, maxPause) {
		began := time.Now()
		greeted := false
		nc, err := s.dial(ctx, t)
		if err == nil {
			err = s.run(ctx, nc, t.Name, func() {
				if down {
					logger.Info("connected to member again")
				}
				greeted, down = true, false
			})
		}
		if time.Since(began) > maxPause {
			pause = firstPause
		}
		switch {
		case ctx.Err() != nil:
		case greeted || down && (saidTLS || !isTLSError(err)):
			logger.Debug("connection to a member has ended", zap.Error(err))
		default:
			logger.Warn("failed to connect to member", zap.Error(err))
			down, saidTLS = true, isTLSError(err)
		}
		select {
		case <-time.After(pause/2 + rand.N(pause)):
		case <-ctx.Done():
		}
	}
}

// isTLSError reports whether the certificate of the server was refused, or the server has sent a TLS alert.
func isTLSError(err error) bool {
	_, refused := errors.AsType[*tls.CertificateVerificationError](err)
	op, ok := errors.AsType[*net.OpError](err)
	return refused || ok && op.Op == "remote error"
}

func (s *Set) dial(ctx context.Context, t Target) (net.Conn, error) {
	nc, err := dial.Dialer{Timeout: dialTimeout}.Dial(ctx, t.Address)
	if err != nil || s.tls == nil {
		return nc, err
	}
	config := s.tls().Clone()
	config.NextProtos = []string{"h2"}
	if config.ServerName == "" {
		config.ServerName = dial.ServerName(t.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	secure := tls.Client(nc, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		nc.Close()
		return nil, err
	}
	return secure, nil
}

// run uses a connection until it fails or the Set is closed. When ctx ends, the connection is drained.
// When the connection begins to take calls, run calls onReady on the goroutine of its caller.
func (s *Set) run(ctx context.Context, nc net.Conn, authority string, onReady func()) error {
	c := newConn(nc, authority, func(c *conn, ready bool) {
		if s.change(c, ready); ready {
			onReady()
		}
	})
	stop := context.AfterFunc(s.ctx, func() { c.fail(context.Canceled) })
	defer stop()
	return c.serve(s.probes, ctx.Done())
}

// change adds a connection to those that take calls, or removes it.
func (s *Set) change(c *conn, ready bool) {
	for {
		was := s.ready.Load()
		now := slices.DeleteFunc(slices.Clone(*was), func(o *conn) bool { return o == c })
		if ready {
			now = append(now, c)
		}
		if s.ready.CompareAndSwap(was, &now) {
			return
		}
	}
}
