package service

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/audit"
	"etcd.alt/internal/auth/password"
	"etcd.alt/internal/lessor"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/proposer"
	"etcd.alt/internal/replica"
	"etcd.alt/internal/rpc"
	"etcd.alt/internal/space"
	"etcd.alt/internal/state"
	"etcd.alt/internal/store"
)

// Config has the parts and settings of a Service. All fields must be set, except where noted.
type Config struct {
	Machine *state.State
	Replica *replica.Replica
	// Users receives changes to users and roles from the state machine.
	Users *access.Users
	// Passwords hashes and compares passwords.
	Passwords *password.Keeper
	// ClientCertAuth takes the user from the common name of the client certificate if a call
	// has no token.
	ClientCertAuth bool
	// Answers collects replies until the replica's callback OnAnswered flushes them.
	Answers *Answers
	// ClusterID and MemberID are in every response header.
	ClusterID, MemberID uint64
	// FirstID is the initial value of the request ID counter; see proposer.FirstRequestID.
	FirstID uint64
	// MaxRequestBytes limits a replicated request, MaxTxnOps each list of a transaction.
	MaxRequestBytes, MaxTxnOps int
	// MaxRevisionBytes limits the names that a request deletes by ranges, plus the values that it copies.
	// 0 means maxRevisionBytes.
	MaxRevisionBytes int64
	// MaxLargeBytes limits each sum of largeRequests. 0 means maxLargeBytes.
	MaxLargeBytes int64
	// Memory, if set, refuses large deletes and growing writes for which the process has no memory.
	Memory Memory
	// LimitCPU, if set, is called between the steps of a hash of the store, from several goroutines. It may sleep.
	LimitCPU func()
	// Version is the version of the server, StorageVersion that of its data.
	Version, StorageVersion string
	// Quota limits the size of the records that are not compacted.
	Quota machine.Quota
	// Leases is the leader's clock for leases. The state machine reports changes of leases to
	// it.
	Leases *lessor.Clock
	// RequestTimeout limits requests to the leader, and the wait for a transfer of leadership.
	RequestTimeout time.Duration
	// Heartbeat is the time between two ticks of the replica.
	Heartbeat time.Duration
	// Space watches the free disk space.
	Space *space.Watch
	// Watch has the settings of watches.
	Watch WatchConfig
	// Peers has the connections to the other members.
	Peers Peers
	// StrictReconfig refuses membership changes that endanger the quorum.
	StrictReconfig bool
	// Audit is the audit log. Nil disables auditing.
	Audit *audit.Log
	// Now is the clock for the lifetime of tokens. Nil means time.Now.
	Now func() time.Time
	// SlowReads receives slow reads for the log. The zero value disables that.
	SlowReads SlowReads
	// Admitted, if set, is called after the access check of a request and before its proposal.
	// Tests use it to change users at that point.
	Admitted func()
	Logger   *zap.Logger
}

// Peers has the functions through which a member reaches the other members.
type Peers struct {
	// ActiveSince returns the time at which a member became connected, or zero if it is not
	// connected.
	ActiveSince func(id uint64) time.Time
	// Mixed reports whether another member is known to run upstream's etcd.
	Mixed func() bool
	// Promote asks a member at one of its peer URLs to promote a learner, for the user of the
	// token. Errors that the member answers with are from package errs.
	Promote func(ctx context.Context, urls []string, id uint64, token string) error
	// Renew and TimeToLive ask the leader about a lease, at one of its peer URLs.
	// errs.LeaseNotFound is a valid answer; after other errors the caller may try again.
	Renew      func(ctx context.Context, urls []string, id int64) (ttl int64, err error)
	TimeToLive func(ctx context.Context, urls []string, id int64, keys bool) (*etcdserverpb.LeaseTimeToLiveResponse, error)
	// RenewBatch calls RenewBatchHere at the leader. If the leader does not support that, all TTLs are 0.
	RenewBatch func(ctx context.Context, urls []string, ids []int64) (ttls []int64, err error)
	// BatchConnections returns how many calls of RenewBatch can run without waiting for a connection.
	BatchConnections func() int
}

// Service serves the methods of all gRPC services. Close stops its workers.
type Service struct {
	c        Config
	proposer *proposer.Proposer
	access   *access.Guard
	lessor   *lessor.Lessor
	workers  workers
	getters  workers // for groups of cold gets, which must not wait behind long reads
	raising  raising
	decoders sync.Pool // of *pbwire.Decoder

	counts       *counts
	promotions   promotions
	watches      *watches
	keepAlives   keepAlives
	logins       authLog
	barrierBytes atomic.Int64
	heavy        atomic.Int64 // running writes that count towards maxHeavyWrites
	pending      pendingWrites
	large        largeRequests
	// Large replies wait for their turns.
	answers, leaders, lists replyTurns
	snapshots               chan struct{} // has one element for each snapshot that is being sent
	hashes                  chan struct{} // has one element for each hash that is being computed for a client
	hashCalls               atomic.Int64  // calls that compute a hash, or wait for their turn
	// Each kind of long reads has its own limit, so that it does not wait for the others.
	localScans scans // of locks and elections; each call reads all keys of its name
	listScans  scans // of RangeStream and LeaseLeases
	keyScans   scans // of LeaseTimeToLive, which may wait for the leader meanwhile
	shortReads scans // of locks, elections and RangeStream; see mostShortReads

	waits sync.WaitGroup // the goroutines that Close waits for, except for those of workers and watches
	stop  chan struct{}

	drain   chan struct{} // closed by Drain
	drained sync.Once
}

// New returns a Service that is ready to serve.
func New(c Config) *Service {
	if c.Memory == nil {
		c.Memory = unlimitedMemory{}
	}
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	if c.MaxRevisionBytes == 0 {
		c.MaxRevisionBytes = maxRevisionBytes
	}
	if c.MaxLargeBytes == 0 {
		c.MaxLargeBytes = maxLargeBytes
	}
	s := &Service{c: c, counts: newCounts(), stop: make(chan struct{}), drain: make(chan struct{})}
	s.localScans, s.listScans, s.keyScans = newScans(), newScans(), newScans()
	s.shortReads = make(scans, mostShortReads)
	s.snapshots, s.hashes = make(chan struct{}, maxSnapshots), make(chan struct{}, maxHashes)
	s.proposer = proposer.New(proposer.Config{Replica: c.Replica, View: c.Machine.View, FirstID: c.FirstID, RequestTimeout: c.RequestTimeout, Stop: s.stop})
	s.lessor = lessor.New(lessor.Config{
		Clock: c.Leases, Proposer: s.proposer, Replica: c.Replica, Heartbeat: c.Heartbeat, View: c.Machine.View, Mixed: c.Peers.Mixed,
		Renew: c.Peers.Renew, RenewBatch: c.Peers.RenewBatch, BatchConnections: c.Peers.BatchConnections, TimeToLive: c.Peers.TimeToLive, Stop: s.stop,
	})
	s.access = access.New(access.Config{
		View: c.Machine.View, Replica: c.Replica, Proposer: s.proposer, Users: c.Users, ClientCertAuth: c.ClientCertAuth, Audit: c.Audit, Now: c.Now,
		AfterBarrier: s.afterBarrier, Fail: fail, Status: toStatus,
	})
	s.answers.most, s.leaders.most, s.lists.most = maxAnswers, maxLeaders, maxLists
	s.workers.start()
	s.getters.start()
	s.watches = s.startWatches()
	s.waits.Go(s.lessor.Run)
	s.waits.Go(s.routineKeepAlives)
	return s
}

// Drain announces that the member is about to stop. Long-lived streams, such as watches, end, and
// the health status is NOT_SERVING. Hash and HashKV calls fail, and so do Snapshot calls that wait
// for their turn. Other calls are served until Close.
func (s *Service) Drain() { s.drained.Do(func() { close(s.drain) }) }

// Close stops the workers, and answers waiting calls with errs.Stopped. The replica must have
// ended, so that no new work arrives.
func (s *Service) Close() {
	close(s.stop)
	s.watches.close()
	s.waits.Wait()
	s.getters.stop() // first, because they pass calls to the workers
	s.workers.stop()
}

// Kick makes the replica process new proposals, and starts the gets that need the disk. The RPC engine
// calls it when a connection has handled all its input.
func (s *Service) Kick() {
	s.c.Replica.Kick()
	s.c.Answers.cold.start()
}

// Methods returns the table of served methods.
func (s *Service) Methods() []rpc.Method {
	methods := []rpc.Method{
		{Path: "/etcdserverpb.KV/Range", Inline: s.rangeKeys},
		{Path: "/etcdserverpb.KV/RangeStream", Stream: s.rangeStream},
		{Path: "/etcdserverpb.KV/Put", Inline: s.put, Writes: true},
		{Path: "/etcdserverpb.KV/DeleteRange", Inline: s.deleteRange, Writes: true},
		{Path: "/etcdserverpb.KV/Txn", Inline: s.txn, Writes: true},
		{Path: "/etcdserverpb.KV/Compact", Inline: s.compact},
		{Path: "/etcdserverpb.Watch/Watch", Stream: s.watch},
		{Path: "/etcdserverpb.Lease/LeaseGrant", Inline: s.leaseGrant},
		{Path: "/etcdserverpb.Lease/LeaseRevoke", Inline: s.leaseRevoke},
		{Path: "/etcdserverpb.Lease/LeaseKeepAlive", Stream: s.leaseKeepAlive},
		{Path: "/etcdserverpb.Lease/LeaseTimeToLive", Stream: s.leaseTimeToLive},
		{Path: "/etcdserverpb.Lease/LeaseLeases", Stream: s.leaseLeases},
		{Path: "/v3lockpb.Lock/Lock", Stream: s.lock},
		{Path: "/v3lockpb.Lock/Unlock", Stream: s.unlock},
		{Path: "/v3electionpb.Election/Campaign", Stream: s.campaign},
		{Path: "/v3electionpb.Election/Proclaim", Stream: s.proclaim},
		{Path: "/v3electionpb.Election/Leader", Stream: s.leader},
		{Path: "/v3electionpb.Election/Observe", Stream: s.observe},
		{Path: "/v3electionpb.Election/Resign", Stream: s.resign},
		{Path: "/etcdserverpb.Auth/AuthEnable", Inline: s.administer(requestAuthEnable)},
		{Path: "/etcdserverpb.Auth/AuthDisable", Inline: s.administer(requestAuthDisable)},
		{Path: "/etcdserverpb.Auth/AuthStatus", Inline: s.authStatus},
		{Path: "/etcdserverpb.Auth/Authenticate", Stream: s.authenticate},
		{Path: "/etcdserverpb.Auth/UserAdd", Stream: s.userAdd},
		{Path: "/etcdserverpb.Auth/UserGet", Inline: s.userGet},
		{Path: "/etcdserverpb.Auth/UserList", Inline: s.userList},
		{Path: "/etcdserverpb.Auth/UserDelete", Inline: s.administer(requestAuthUserDelete)},
		{Path: "/etcdserverpb.Auth/UserChangePassword", Stream: s.userChangePassword},
		{Path: "/etcdserverpb.Auth/UserGrantRole", Inline: s.administer(requestAuthUserGrantRole)},
		{Path: "/etcdserverpb.Auth/UserRevokeRole", Inline: s.administer(requestAuthUserRevokeRole)},
		{Path: "/etcdserverpb.Auth/RoleAdd", Inline: s.administer(requestAuthRoleAdd)},
		{Path: "/etcdserverpb.Auth/RoleGet", Inline: s.roleGet},
		{Path: "/etcdserverpb.Auth/RoleList", Inline: s.roleList},
		{Path: "/etcdserverpb.Auth/RoleDelete", Inline: s.administer(requestAuthRoleDelete)},
		{Path: "/etcdserverpb.Auth/RoleGrantPermission", Inline: s.administer(requestAuthRoleGrantPermission)},
		{Path: "/etcdserverpb.Auth/RoleRevokePermission", Inline: s.administer(requestAuthRoleRevokePermission)},
		{Path: "/etcdserverpb.Cluster/MemberList", Inline: s.memberList},
		{Path: "/etcdserverpb.Cluster/MemberAdd", Inline: s.memberAdd},
		{Path: "/etcdserverpb.Cluster/MemberRemove", Inline: s.memberRemove},
		{Path: "/etcdserverpb.Cluster/MemberUpdate", Inline: s.memberUpdate},
		{Path: "/etcdserverpb.Cluster/MemberPromote", Stream: s.memberPromote},
		{Path: "/etcdserverpb.Maintenance/MoveLeader", Stream: s.moveLeader},
		{Path: "/etcdserverpb.Maintenance/Downgrade", Stream: s.downgrade},
		{Path: "/etcdserverpb.Maintenance/Status", Inline: s.status},
		{Path: "/etcdserverpb.Maintenance/Snapshot", Stream: s.snapshot},
		{Path: "/etcdserverpb.Maintenance/Hash", Inline: s.hash},
		{Path: "/etcdserverpb.Maintenance/HashKV", Inline: s.hashKV},
		{Path: "/etcdserverpb.Maintenance/Alarm", Inline: s.alarm},
		{Path: "/etcdserverpb.Maintenance/Defragment", Inline: s.defragment},
		{Path: "/grpc.health.v1.Health/Check", Stream: s.healthCheck},
		{Path: "/grpc.health.v1.Health/List", Stream: s.healthList},
		{Path: "/grpc.health.v1.Health/Watch", Stream: s.healthWatch},
	}
	for i := range methods {
		methods[i] = s.access.Checked(methods[i])
	}
	return withReflection(methods)
}

// request is a message that can be decoded from a payload without a copy.
type request interface{ UnmarshalVTUnsafe([]byte) error }

// decode decodes the payload into r. r aliases the payload and must not outlive the handler. If
// decoding fails, decode answers the call and returns false.
func decode(c *rpc.Call, r request) bool {
	return decoded(c, r.UnmarshalVTUnsafe(c.Payload())) && access.AuditRequest(c, r)
}

func decoded(c *rpc.Call, err error) bool {
	if err != nil {
		c.Fail(codes.Internal, fmt.Sprintf("grpc: error unmarshalling request: %v", err))
	}
	return err == nil
}

// fail answers a call with the status of err.
func fail(c *rpc.Call, err error) { c.Fail(statusOf(err)) }

// statusOf returns the status of an error. If the store has failed, the member is about to
// stop, and its log has the reason. Clients then get errs.Stopped, so that they try another
// member.
func statusOf(err error) (codes.Code, string) {
	if errors.Is(err, store.ErrDead) {
		err = errs.Stopped
	}
	if err == context.Canceled || err == context.DeadlineExceeded {
		err = status.FromContextError(err).Err()
	}
	if st, ok := err.(interface{ GRPCStatus() *status.Status }); ok {
		return st.GRPCStatus().Code(), st.GRPCStatus().Message()
	}
	return errs.Status(err)
}

// Answers collects calls that were answered outside of their handlers, so that one flush of
// each connection sends many replies. It may be used by several goroutines.
type Answers struct {
	mu struct {
		sync.Mutex
		filling, spare *rpc.Batch
	}
	cold coldGets
}

// NewAnswers returns an empty collection.
func NewAnswers() *Answers {
	a := &Answers{}
	a.mu.filling, a.mu.spare = &rpc.Batch{}, &rpc.Batch{}
	return a
}

func (a *Answers) add(c *rpc.Call) {
	a.mu.Lock()
	a.mu.filling.Add(c)
	a.mu.Unlock()
}

// Flush sends the replies since the last Flush, and starts the gets that need the disk. It never blocks on a connection.
func (a *Answers) Flush() {
	a.cold.start()
	a.mu.Lock()
	b := a.mu.filling
	if a.mu.spare == nil {
		a.mu.spare = &rpc.Batch{}
	}
	a.mu.filling, a.mu.spare = a.mu.spare, nil
	a.mu.Unlock()
	b.Flush()
	a.mu.Lock()
	a.mu.spare = b
	a.mu.Unlock()
}

// barrier is a call that waits for a read barrier.
type barrier struct {
	service  *Service
	call     *rpc.Call
	read     func()
	failed   func(error) // counts a failed read; may be nil
	optional bool        // read is also called if the barrier finds no quorum in time
	bytes    int64       // its share of largeRequests.atBarrier
}

// Done implements replica.Caller.
func (b *barrier) Done(_ any, err error) {
	b.service.large.atBarrier.release(b.bytes)
	if err != nil {
		b.fail(err)
	} else {
		b.read()
	}
	b.service.c.Answers.add(b.call)
}

// request asks the replica for the barrier.
func (b *barrier) request() {
	s := b.service
	if b.bytes = largeBytes(b.call.Payload()); !s.large.atBarrier.admit(b.bytes, s.c.MaxLargeBytes) {
		b.fail(errs.TooManyRequests)
	} else if err := s.c.Replica.Read(b); err != nil {
		s.large.atBarrier.release(b.bytes)
		b.fail(err)
	}
}

func (b *barrier) fail(err error) {
	if b.optional && !errors.Is(err, errs.Stopped) && !errors.Is(err, errs.TooManyRequests) { // the client may repeat these
		b.read()
		return
	}
	if b.failed != nil {
		b.failed(err)
	}
	fail(b.call, err)
}

// linearizable calls read, which answers c, once the published state has all writes that were
// acknowledged before the call. If the barrier fails, linearizable passes the error to the optional
// callback failed, and answers c with the error.
func (s *Service) linearizable(c *rpc.Call, read func(), failed func(error)) {
	if s.c.Replica.CanReadLocally() {
		read()
		return
	}
	(&barrier{service: s, call: c.Keep(), read: read, failed: failed}).request()
}

// mayLack reports whether other members may have a revision that this member has not applied, and a barrier can tell. Clients
// take a revision from one member, and send serializable reads at that revision to another one.
func (s *Service) mayLack(revision int64) bool {
	if revision <= 0 || revision <= s.c.Machine.View().Keys.Revision {
		return false
	}
	status := s.c.Replica.Status()
	return status.Leader != 0 && !status.Learner && !status.CanReadLocally && !s.c.Replica.Stalled()
}

// tryBarrier is like linearizable, but also calls read if the barrier finds no quorum in time. A serializable read needs no quorum.
func (s *Service) tryBarrier(c *rpc.Call, read func()) {
	(&barrier{service: s, call: c.Keep(), read: read, optional: true}).request()
}

// awaitBarrier blocks until the published state has all writes that were acknowledged before the call. A sole voter
// does not wait.
func (s *Service) awaitBarrier(ctx context.Context) error {
	if s.c.Replica.CanReadLocally() {
		return nil
	}
	return s.proposer.Barrier(ctx)
}

// maxBarrierBytes limits the memory of all requests that wait for a barrier before their access
// check.
const maxBarrierBytes = 16 << 20

// afterBarrier runs the callback do once this member has applied everything that was acknowledged
// before the call. If that needs a barrier, the callback runs on a worker, and only if the call has
// not ended meanwhile. A call that would exceed maxBarrierBytes fails with errs.TooManyRequests.
func (s *Service) afterBarrier(c *rpc.Call, do func()) {
	if s.c.Replica.CanReadLocally() {
		do()
		return
	}
	n := int64(c.RetainedBytes())
	if s.barrierBytes.Add(n) > maxBarrierBytes {
		s.barrierBytes.Add(-n)
		fail(c, errs.TooManyRequests)
		return
	}
	c.KeepPayload()
	s.linearizable(c, func() {
		if !s.workers.do(c, func() {
			defer s.barrierBytes.Add(-n)
			if !c.Finished() {
				do()
				s.Kick()
			}
		}) {
			s.barrierBytes.Add(-n)
		}
	}, func(error) { s.barrierBytes.Add(-n) })
}
