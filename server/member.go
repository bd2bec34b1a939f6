package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"etcd.alt/api/errs"
	"etcd.alt/api/version"
	"etcd.alt/internal/access"
	"etcd.alt/internal/archive"
	"etcd.alt/internal/audit"
	"etcd.alt/internal/auth/password"
	"etcd.alt/internal/lessor"
	"etcd.alt/internal/metrics"
	"etcd.alt/internal/processors"
	"etcd.alt/internal/replica"
	"etcd.alt/internal/rpc"
	"etcd.alt/internal/service"
	"etcd.alt/internal/space"
	"etcd.alt/internal/state"
)

// requestTimeout plus two election timeouts is the timeout of a request.
const requestTimeout = 5 * time.Second

// readRetry is the time without an answer after which a round of read barriers is
// repeated.
const readRetry = 500 * time.Millisecond

// slowAppend is the lower limit of replica.Config.SlowAppend.
const slowAppend = time.Second

// drainTimeout is the time that running requests get at a clean stop.
const drainTimeout = 5 * time.Second

// messageSlack is the number of bytes by which a gRPC message may exceed --max-request-bytes. That
// flag limits the size of the request in the raft log.
const messageSlack = 512 << 10

// Member is a running member. Start creates it, and Close stops it.
type Member struct {
	environment

	config    *Config
	logger    *zap.Logger
	space     *space.Watch
	leases    *lessor.Clock
	users     *access.Users
	passwords *password.Keeper
	activity  processors.Activity // inline calls of clients, and applied entries
	audit     *audit.Log          // nil for none
	state     *state.State
	hashes    hashQueue
	replica   *replica.Replica
	service   *service.Service
	peers     *peers
	peerPort  *peerPort
	rpc       *rpc.Server
	metrics   *http.Server
	counts    *metrics.Registry
	health    health // for the metrics ports
	listeners listeners
	repaired  bool                            // the state came from another member at this start
	forcedOut []uint64                        // the members that --force-new-cluster has removed at this start
	archive   atomic.Pointer[archive.Archive] // nil without --archive-dir

	background sync.WaitGroup // the periodic routines and the accept loops
	stopTicks  chan struct{}
	replayed   chan struct{}           // closed when the committed entries of the log are applied
	ready      chan struct{}           // closed after replica.Core.Serving
	abandon    context.CancelCauseFunc // cancels start
	failed     chan error              // of capacity 1: why the member cannot go on
	broken     chan struct{}           // closed at the first failure
	breaking   sync.Once

	closing sync.Once
	closed  error // the result of Close
}

// Start starts a member and returns when clients are served. If it fails, it closes
// everything that it has opened. If that fails too, the error has a method CloseError() error,
// which returns the result of Close.
func Start(ctx context.Context, c *Config, logger *zap.Logger) (*Member, error) {
	return startIn(ctx, defaultEnvironment(), c, logger)
}

// startIn is like Start, in the given environment.
func startIn(ctx context.Context, env environment, c *Config, logger *zap.Logger) (*Member, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.MemoryLock {
		if err := lockMemory(); err != nil {
			return nil, err
		}
	}
	m := &Member{
		environment: env, config: c, logger: logger, counts: metrics.New(version.Server),
		stopTicks: make(chan struct{}), replayed: make(chan struct{}), ready: make(chan struct{}), failed: make(chan error, 1), broken: make(chan struct{}),
	}
	ctx, m.abandon = context.WithCancelCause(ctx)
	defer m.abandon(nil)
	if err := m.start(ctx); err != nil {
		stateClosed, stateFailed := errors.AsType[*state.CloseError](err)
		if why := context.Cause(ctx); why != nil && errors.Is(err, context.Canceled) && !errors.Is(err, why) {
			err = why
		}
		closed := m.Close()
		if stateFailed {
			closed = errors.Join(stateClosed, closed)
		}
		if m.replica != nil && errors.Is(m.ended(), state.ErrRestart) && !errors.Is(err, state.ErrRestart) {
			err = errors.Join(m.ended(), err) // the step of the start has reported a consequence
		} else if errors.Is(err, errs.Stopped) {
			// The replica has ended on its own: return the cause. Close has returned that cause, unless the
			// member was removed.
			if m.replica != nil && errors.Is(m.ended(), errRemoved) {
				err = errRemoved
			} else if closed != nil {
				err = closed
			}
		}
		if closed != nil {
			err = &uncleanStart{cause: err, closed: closed}
		}
		return nil, err
	}
	return m, nil
}

// uncleanStart is the error of a start after which Close has failed. The data directory may still be locked.
type uncleanStart struct{ cause, closed error }

// Error implements error.
func (e *uncleanStart) Error() string {
	for cause := e.cause; cause != nil; cause = errors.Unwrap(cause) {
		if errors.Is(e.closed, cause) { // Close returns the error of a failed replica or store, too
			return e.closed.Error()
		}
	}
	return fmt.Sprintf("%v; then the close failed: %v", e.cause, e.closed)
}

// Unwrap returns the reason why the start has ended.
func (e *uncleanStart) Unwrap() error { return e.cause }

// CloseError returns the result of Close.
func (e *uncleanStart) CloseError() error { return e.closed }

func (m *Member) start(ctx context.Context) error {
	began := time.Now()
	c := m.config
	for _, line := range c.advice() {
		m.logger.Warn(line)
	}
	if c.quota() > largeQuota {
		m.logger.Warn("--quota-backend-bytes is larger than is advised", zap.Int64("quota-bytes", int64(c.quota())), zap.Int64("advised-bytes", largeQuota))
	}
	if err := m.listeners.bind(c, m.logger); err != nil {
		return err
	}
	if err := m.serveMetrics(); err != nil {
		return err
	}
	if err := m.servePeers(); err != nil {
		return err
	}
	if err := m.openState(ctx); err != nil {
		return err
	}
	if err := m.startArchive(); err != nil {
		return errors.Join(err, m.state.Data.Log.Close()) // there is no replica yet to close the log
	}
	if err := m.assemble(began); err != nil {
		return err
	}
	m.count()
	m.health.service.Store(m.service)
	m.background.Go(m.routineTick)
	m.background.Go(m.routineLook)
	m.background.Go(m.routineHash)
	m.background.Go(m.peers.routineFollow)
	m.peerPort.serve(m.peers.handler())
	if err := m.waitServing(ctx); err != nil {
		return err
	}
	if err := m.confirmRepair(ctx); err != nil {
		return err
	}
	if err := m.checkPosition(ctx); err != nil {
		return err
	}
	if err := m.checkInitialHash(ctx); err != nil {
		return err
	}
	if err := m.announce(ctx); err != nil {
		return fmt.Errorf("make this member known: %w", err)
	}
	if m.replica.CanReadLocally() {
		m.decideVersion(ctx) // there is no other voter
	}
	m.background.Go(m.routineAnnounce)
	m.background.Go(m.routineVersion)
	m.background.Go(m.routineCorruption)
	if err := m.serve(); err != nil {
		return err
	}
	// Validate has already refused an invalid policy.
	if policy, err := c.compaction(); err == nil && policy != nil {
		m.background.Go(func() { m.routineCompact(policy) })
	}
	d := m.state.Data
	m.logger.Info("ready to serve client requests",
		zap.String("name", c.Name),
		zap.String("cluster-id", fmt.Sprintf("%x", d.Identity.ClusterID)),
		zap.String("member-id", fmt.Sprintf("%x", d.Identity.MemberID)),
		zap.Strings("listen-client-urls", urlStrings(c.ListenClientURLs)),
		zap.Uint64("applied-index", m.state.View().Applied),
		zap.Int64("revision", m.state.View().Keys.Revision),
		zap.Duration("took", time.Since(began)))
	return nil
}

// count registers the metrics of the parts that start has created.
func (m *Member) count() {
	m.counts.Features(m.config.featureStates())
	m.counts.State(m.service.Gauges)
	m.counts.Peers(m.state.Data.Identity.MemberID, m.peers.transport.Stats)
	m.counts.Requests(m.service.Counts)
	m.counts.Leases(m.service.LeaseCounts)
	m.counts.Watch(m.state.Watch.Stats)
	m.counts.Archive(m.archived, m.unarchived, m.failedBases)
}
