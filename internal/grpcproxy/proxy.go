package grpcproxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/resolver/manual"

	"etcd.alt/api/errs"
	"etcd.alt/api/wire"
	"etcd.alt/client"
	"etcd.alt/internal/caller"
	"etcd.alt/internal/listen"
	"etcd.alt/internal/rpc"
)

// Config has the settings of a Proxy.
type Config struct {
	// Endpoints are the members: host:port or URLs. All use TLS, or none does.
	Endpoints []string
	// MemberTLS returns the configuration of the next connection to a member. If it is set, endpoints without a scheme use
	// TLS. If it is nil, TLS endpoints are verified with the system's CAs.
	MemberTLS func() *tls.Config
	// KeepAliveTime is how long a connection to a member may be silent before it is probed. 0 disables the probes.
	KeepAliveTime, KeepAliveTimeout time.Duration
	PermitWithoutStream             bool

	// MaxSendBytes and MaxRecvBytes bound a message to a member, and one from it.
	MaxSendBytes, MaxRecvBytes int
	// Namespace is put before the keys of all requests, and taken off those in answers.
	Namespace string
	// Ordered ensures that a serializable read never returns a lower revision than an earlier answer of the proxy.
	// If the member lags, a KV.Range or a read-only KV.Txn is repeated as a linearizable one. A KV.RangeStream is always
	// linearizable. An answer from the cache of Leased keeps the revision at which it was cached.
	Ordered bool
	// Leased, if set, is a client returned by client.Client.Leasing. The Range, Put, DeleteRange and Txn calls of
	// clients without a token go through it.
	Leased *client.Client
	// Roster, if it is set and has an address, answers MemberList in place of a member.
	Roster *Roster

	// Limits apply to client connections. Limits.MaxMessage is overridden by MaxSendBytes.
	Limits rpc.Limits
	// Profiles enables the pprof handlers under /debug/pprof/.
	Profiles bool
	// LogCalls logs each call at the level debug.
	LogCalls bool
	Refused  listen.Refused
	Logger   *zap.Logger
}

// Proxy serves clients by asking the members. Serve runs it, and Close ends it.
type Proxy struct {
	config   Config
	logger   *zap.Logger
	conn     *grpc.ClientConn
	resolver *manual.Resolver
	silence  *silence // of the members of conn
	members  atomic.Pointer[[]endpoint]
	express  *caller.Set // for small calls
	server   *rpc.Server
	ctx      context.Context // ends with Close
	cancel   context.CancelFunc
	tasks    sync.WaitGroup // goroutines of calls, watches and renewals
	closing  sync.Once
	closeErr error

	// serving ends when Close begins.
	serving    context.Context
	endServing context.CancelFunc

	// alone ends when the proxy first has several endpoints.
	alone    context.Context
	endAlone context.CancelFunc

	retriers *semaphore.Weighted // goroutines that repeat renewals; see mostAlone
	recoding sync.Mutex          // held while a queued answer is encoded, which makes up to three copies of it
	queued   atomic.Int64        // bytes of the large answers that hold recoding or wait for it
	held     atomic.Int64        // bytes of calls that wait for a member
	seen     atomic.Int64        // the highest revision in an answer; see also detectRestore
	cache    *cache
	watches  *watches
	renewals *renewals
	counts   *counts
}

// New returns a Proxy without listeners; see Serve. It does not wait for a member.
func New(c Config) (*Proxy, error) {
	if c.MaxSendBytes <= 0 {
		c.MaxSendBytes = defaultMaxSend
	}
	if c.MaxRecvBytes <= 0 {
		c.MaxRecvBytes = math.MaxInt32
	}
	endpoints, err := parseEndpoints(c.Endpoints, c.MemberTLS != nil)
	if err != nil {
		return nil, fmt.Errorf("endpoints: %w", err)
	}
	p := &Proxy{config: c, logger: c.Logger, cache: newCache(), counts: newCounts(), retriers: semaphore.NewWeighted(mostAlone)}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.serving, p.endServing = context.WithCancel(p.ctx)
	p.watches, p.renewals = newWatches(p), newRenewals(p)
	limits := c.Limits
	limits.MaxMessage = c.MaxSendBytes
	o := rpc.Options{
		Methods: p.methods(), Web: p.clientWeb(), Limits: limits, Refused: c.Refused, Logger: c.Logger.Named("rpc"),
		NewState:       func(conn *rpc.Conn) any { return certificateOf(conn.TLS()) },
		OnBurstHandled: func() { p.express.Flush() },
	}
	if c.LogCalls {
		o.Trace = p.logCalls()
	}
	p.server, err = rpc.NewServer(o)
	if err != nil {
		return nil, err
	}
	p.counts.register(p)
	p.alone, p.endAlone = context.WithCancel(p.ctx)
	p.members.Store(&endpoints)
	if len(endpoints) > 1 {
		p.endAlone()
	}
	p.silence = newSilence()
	if p.conn, p.resolver, err = connect(&c, endpoints, p.silence); err != nil {
		return nil, err
	}
	var config func() *tls.Config
	if endpoints[0].secure {
		config = memberTLS(&c)
	}
	p.express = caller.New(config, probes(&c), c.Logger)
	p.express.SetTargets(targets(endpoints))
	return p, nil
}

// probes returns the keepalive settings, with the minimum and the default that grpc-go applies to the other connections.
func probes(c *Config) caller.Keepalive {
	const leastTime, defaultTimeout = 10 * time.Second, 20 * time.Second
	if c.KeepAliveTime <= 0 {
		return caller.Keepalive{}
	}
	return caller.Keepalive{Time: max(c.KeepAliveTime, leastTime), Timeout: cmp.Or(c.KeepAliveTimeout, defaultTimeout)}
}

func targets(endpoints []endpoint) []caller.Target {
	var all []caller.Target
	for _, e := range endpoints {
		all = append(all, caller.Target{Address: e.address, Name: e.name})
	}
	return all
}

func (p *Proxy) endpoints() []endpoint { return *p.members.Load() }

const defaultMaxSend = 1536 << 10

// Serve accepts connections from l until the Proxy is closed.
func (p *Proxy) Serve(l net.Listener) error { return p.server.Serve(l) }

// drainTimeout bounds how long Close waits for calls.
const drainTimeout = 5 * time.Second

// Close ends watches, renewals and the calls in unbounded, gives other calls drainTimeout to end, and returns when all goroutines of the
// Proxy have ended. It may be called more than once.
func (p *Proxy) Close() error {
	p.closing.Do(func() { p.closeErr = p.close() })
	return p.closeErr
}

func (p *Proxy) close() error {
	p.server.StopAccepting() // a client that reconnects at once must go to another proxy
	p.watches.end(errs.Stopped)
	p.renewals.end()
	p.endServing()
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	err := p.server.Shutdown(ctx)
	p.cancel()
	p.express.Close() // its goroutines may start tasks
	p.silence.close()
	p.tasks.Wait()
	if closeErr := p.conn.Close(); err == nil {
		err = closeErr
	}
	return err
}

// SetEndpoints replaces the endpoints. Connections to endpoints that are in both lists stay. It fails if one list
// uses TLS and the other does not.
func (p *Proxy) SetEndpoints(texts []string) error {
	endpoints, err := parseEndpoints(texts, p.config.MemberTLS != nil)
	if err != nil {
		return err
	}
	if old := p.endpoints()[0]; old.secure != endpoints[0].secure {
		return fmt.Errorf("%q and %q: one uses TLS, the other does not", old.address, texts[0])
	}
	p.members.Store(&endpoints)
	p.resolver.UpdateState(state(endpoints, p.silence))
	p.express.SetTargets(targets(endpoints))
	if len(endpoints) > 1 {
		p.endAlone()
	}
	return nil
}

// methods returns a handler for each method of the API. If a member does not implement a method, the client gets
// the member's error.
func (p *Proxy) methods() []rpc.Method {
	inline := map[string]rpc.InlineHandler{
		rangePath:      p.rangeKeys,
		txnPath:        p.txn,
		memberListPath: p.memberList,
	}
	stream := map[string]rpc.StreamHandler{
		watchPath:     p.watches.serve,
		keepAlivePath: p.renewals.serve,
	}
	var all []rpc.Method
	for _, m := range wire.Methods() {
		one := rpc.Method{Path: m.Path, Inline: inline[m.Path], Stream: stream[m.Path]}
		switch {
		case one.Inline != nil || one.Stream != nil:
		case m.ClientStreams || m.ServerStreams:
			one.Stream = func(ctx context.Context, s *rpc.Stream) error {
				return p.untilClose(ctx, m.Path, func(ctx context.Context) error { return p.relayStream(ctx, s, m.ClientStreams) })
			}
		default:
			one.Inline = p.relay
		}
		all = append(all, one)
	}
	return all
}

// The methods that the proxy does not only relay.
const (
	rangePath      = "/etcdserverpb.KV/Range"
	putPath        = "/etcdserverpb.KV/Put"
	deletePath     = "/etcdserverpb.KV/DeleteRange"
	txnPath        = "/etcdserverpb.KV/Txn"
	memberListPath = "/etcdserverpb.Cluster/MemberList"
	watchPath      = "/etcdserverpb.Watch/Watch"
	keepAlivePath  = "/etcdserverpb.Lease/LeaseKeepAlive"
)

// rangeStreamPath is relayed, but its messages are changed for Config.Namespace and Config.Ordered.
const rangeStreamPath = "/etcdserverpb.KV/RangeStream"

// sawRevision records the revision of an answer.
func (p *Proxy) sawRevision(revision int64) {
	for {
		seen := p.seen.Load()
		if revision <= seen || p.seen.CompareAndSwap(seen, revision) {
			return
		}
	}
}

// logCalls returns a function that logs ended calls without blocking. It drops entries if the logger falls behind.
func (p *Proxy) logCalls() func(rpc.EndedCall) {
	calls := make(chan rpc.EndedCall, 1024)
	p.tasks.Go(func() {
		for {
			select {
			case c := <-calls:
				p.logger.Debug("call", zap.String("method", c.Path), zap.Stringer("remote-addr", c.Remote), zap.Duration("took", c.Took), zap.Stringer("code", c.Code))
			case <-p.ctx.Done():
				return
			}
		}
	})
	return func(c rpc.EndedCall) {
		select {
		case calls <- c:
		default:
		}
	}
}
