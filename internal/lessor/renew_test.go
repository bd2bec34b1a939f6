package lessor

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/member"
	"etcd.alt/internal/proposer"
	"etcd.alt/internal/raft"
	"etcd.alt/internal/replica"
	"etcd.alt/internal/state"
	"etcd.alt/internal/wal"
)

// leader is member 1 of a cluster. Its clock and its disk belong to the test.
type leader struct {
	*Lessor
	t   *testing.T
	now atomic.Int64
	// onNow, if set, is called by the next reader of the clock.
	onNow atomic.Pointer[func()]
	mixed atomic.Bool // another member runs upstream's etcd
	disk  sync.Mutex  // the log cannot be written while it is held
	cut   atomic.Bool // the followers answer nothing
	// stall, if set, blocks the apply stage until it is closed.
	stall atomic.Pointer[chan struct{}]
	// onAppend, if set, receives each MsgApp, and the followers do not acknowledge it.
	onAppend atomic.Pointer[func(*raftpb.Message)]
	// onReply, if set, is called before the next reply of a follower is delivered.
	onReply atomic.Pointer[func()]
}

// lead starts a leader. The test plays its followers, which agree to everything.
func lead(t *testing.T, followers ...uint64) *leader {
	t.Helper()
	var members []member.Member
	for _, id := range append([]uint64{1}, followers...) {
		members = append(members, member.Member{ID: id, Name: fmt.Sprint(id), PeerURLs: []string{fmt.Sprint("http://127.0.0.1:", id)}})
	}
	m := &leader{t: t}
	now := func() time.Duration {
		if f := m.onNow.Swap(nil); f != nil {
			(*f)()
		}
		return time.Duration(m.now.Load())
	}
	clock := NewClock(time.Second, now)
	around := func(sync func() error) error {
		m.disk.Lock()
		defer m.disk.Unlock()
		return sync()
	}
	st, err := state.Open(state.Options{
		Data:           datadir.Options{FS: vfs.NewMem(), Path: "data", Log: "data/log", Begin: datadir.NewCluster(1, members), WAL: wal.Options{AroundSync: around}},
		OnLeaseChanges: clock.Applied,
	})
	require.NoError(t, err)
	d := st.Data
	node, err := raft.New(raft.Config{ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, Entries: d.Recovered.Entries, HardState: d.Recovered.HardState})
	require.NoError(t, err)
	r := replica.New(replica.Config{
		Node: node, Log: d.Log, State: stallable{st, m}, OnAnswered: func() {}, Now: func() time.Duration { return 0 }, OnBecomeLeader: clock.OnBecomeLeader, RequestTicks: 70, RetryTicks: 5, FirstRead: 1,
		OnLeaderAppend: clock.OnLeaderAppend, Send: m.answer, MayBlock: func([]byte, func(uint64) bool) bool { return len(followers) > 0 },
	})
	stop := make(chan struct{})
	p := proposer.New(proposer.Config{Replica: r, View: st.View, FirstID: 1, RequestTimeout: time.Minute, Stop: stop})
	m.Lessor = New(Config{Clock: clock, Proposer: p, Replica: r, Heartbeat: interval, View: st.View, Mixed: m.mixed.Load, BatchConnections: connections(100), Stop: stop})
	t.Cleanup(func() {
		close(stop)
		m.resumeApply()
		require.NoError(t, r.Close())
		require.NoError(t, st.Close())
	})
	m.wait(func() bool {
		if len(followers) > 0 && !r.Status().IsLeader { // a sole voter campaigns at once
			r.Tick()
		}
		return r.Status().Established
	})
	return m
}

// stallable is a state that waits for leader.stall.
type stallable struct {
	*state.State
	m *leader
}

// Busy keeps the raft loop from applying entries itself during a stall.
func (s stallable) Busy() bool { return s.m.stall.Load() != nil || s.State.Busy() }

func (s stallable) Apply(entries []*raftpb.Entry, wanted func(uint64) bool, done func(uint64, any, error)) ([]*raftpb.ConfChange, *raftpb.ConfState, error) {
	if stall := s.m.stall.Load(); stall != nil {
		<-*stall
	}
	return s.State.Apply(entries, wanted, done)
}

func (m *leader) stallApply() { m.stall.Store(new(make(chan struct{}))) }

func (m *leader) resumeApply() {
	if stall := m.stall.Swap(nil); stall != nil {
		close(*stall)
	}
}

// answer replies to the leader's messages as its followers.
func (m *leader) answer(messages []*raftpb.Message) {
	for _, one := range messages {
		if f := m.onAppend.Load(); f != nil && one.GetType() == raftpb.MsgApp {
			(*f)(one)
			continue
		}
		reply, ok := map[raftpb.MessageType]raftpb.MessageType{
			raftpb.MsgPreVote: raftpb.MsgPreVoteResp, raftpb.MsgVote: raftpb.MsgVoteResp, raftpb.MsgApp: raftpb.MsgAppResp, raftpb.MsgHeartbeat: raftpb.MsgHeartbeatResp,
		}[one.GetType()]
		if ok && !m.cut.Load() {
			if f := m.onReply.Swap(nil); f != nil {
				(*f)()
			}
			_ = m.c.Replica.Deliver(&raftpb.Message{ // it fails only after Close
				Type: &reply, From: one.To, To: one.From, Term: one.Term, Index: new(one.GetIndex() + uint64(len(one.Entries))), Context: one.Context,
			})
		}
	}
}

func (m *leader) grant(id, ttl int64) {
	m.t.Helper()
	m.propose(&etcdserverpb.InternalRaftRequest{LeaseGrant: &etcdserverpb.LeaseGrantRequest{ID: id, TTL: ttl}})
}

func (m *leader) propose(r *etcdserverpb.InternalRaftRequest) {
	m.t.Helper()
	_, err := m.c.Proposer.Propose(m.t.Context(), auth.Subject{}, r)
	require.NoError(m.t, err)
}

// dropped ignores the answer to a proposal.
type dropped struct{}

// Done implements replica.Caller.
func (dropped) Done(any, error) {}

// pass lets time pass, with the work that the leader does regularly.
func (m *leader) pass(d time.Duration) {
	for ; d > 0; d -= interval {
		m.now.Add(int64(interval))
		m.tick()
	}
}

// left returns the remaining time of a lease, 0 if there is none.
func (m *leader) left(id int64) time.Duration {
	c := m.c.Clock
	c.mu.Lock()
	defer c.mu.Unlock()
	left, _ := c.mu.keeper.Left(id, c.now())
	return left
}

func (m *leader) wait(until func() bool) {
	m.t.Helper()
	require.Eventually(m.t, until, time.Minute, time.Millisecond)
}

// checkpointed waits until the log has less than the full TTL of a lease.
func (m *leader) checkpointed(id int64) {
	m.t.Helper()
	m.wait(func() bool {
		one, _ := m.c.View().Leases.Get(id)
		return one.Remaining > 0
	})
}

// Clients count the TTL of a lease from the answer to its renewal. A renewal may wait for the
// disk, and so may those that are renewed together with it. Each lease has its full TTL when it
// is answered.
func TestRenewEach_CountsFromTheAnswer(t *testing.T) {
	m := lead(t)
	m.grant(1, 10)
	m.pass(3 * time.Second)
	m.checkpointed(1)
	m.grant(2, 10)

	m.disk.Lock()
	renewed, ttls, lefts := make(chan error, 1), map[int64]int64{}, map[int64]time.Duration{}
	go func() {
		renewed <- m.renewEach(context.Background(), []Renewal{{ID: 2}, {ID: 1}, {ID: 3}}, func(r *Renewal) error {
			ttls[r.ID], lefts[r.ID] = r.TTL, m.left(r.ID)
			return nil
		})
	}()
	m.wait(func() bool { return m.left(1) == 10*time.Second })
	m.pass(3 * time.Second) // with more, another checkpoint would be written
	m.disk.Unlock()
	require.NoError(t, <-renewed)
	require.Equal(t, map[int64]int64{1: 10, 2: 10, 3: 0}, ttls)
	require.Equal(t, map[int64]time.Duration{1: 10 * time.Second, 2: 10 * time.Second, 3: 0}, lefts)
}

// A lease that has expired waits for its revocation. The others of the same client are answered
// before.
func TestRenewEach_AnswersBesideAnExpiredLease(t *testing.T) {
	m := lead(t)
	m.grant(1, 2)
	m.grant(2, 60)
	m.pass(time.Second)
	m.disk.Lock()
	m.pass(time.Second)
	answered, renewed := make(chan int64, 2), make(chan error, 1)
	go func() {
		renewed <- m.renewEach(context.Background(), []Renewal{{ID: 1}, {ID: 2}}, func(r *Renewal) error {
			answered <- r.ID
			return nil
		})
	}()
	require.EqualValues(t, 2, <-answered)
	m.disk.Unlock()
	require.NoError(t, <-renewed)
	require.EqualValues(t, 1, <-answered)
}

// The first error ends the stream of the client, which then asks another member. It does not wait
// for the other renewals.
func TestRenewEach_EndsWithTheFirstError(t *testing.T) {
	m := lead(t)
	m.grant(1, 2)
	m.now.Add(int64(3 * time.Second)) // it has expired, and is not revoked
	lost := errors.New("the stream is lost")
	renewed := make(chan error, 1)
	go func() {
		renewed <- m.renewEach(context.Background(), []Renewal{{ID: 1}, {ID: 3}}, func(*Renewal) error { return lost })
	}()
	select {
	case err := <-renewed:
		require.ErrorIs(t, err, lost)
	case <-time.After(time.Minute):
		t.Fatal("it waits for the expired lease")
	}
}

// A lease that expires while its renewal waits for the disk is not renewed.
func TestRenew_OfALeaseThatExpiresMeanwhile(t *testing.T) {
	m := lead(t)
	m.grant(1, 4)
	m.pass(2 * time.Second)
	m.checkpointed(1)
	m.disk.Lock()
	type answer struct {
		ttl int64
		err error
	}
	renewed := make(chan answer, 1)
	go func() {
		ttl, err := m.Renew(context.Background(), 1)
		renewed <- answer{ttl, err}
	}()
	m.wait(func() bool { return m.left(1) == 4*time.Second })
	m.pass(4 * time.Second)
	m.disk.Unlock()
	a := <-renewed
	require.Error(t, a.err)
	require.Zero(t, a.ttl)
	m.wait(func() bool {
		_, there := m.c.View().Leases.Get(1)
		return !there
	})
}

// Each stall is shorter than the election timeout.
func TestRenew_NeedsABarrierAfterMissedTicks(t *testing.T) {
	for stall, want := range map[time.Duration]lease.Renewal{0: lease.Renewed, 700 * time.Millisecond: lease.LeadershipUnconfirmed} {
		m := lead(t)
		m.grant(1, 3600)
		m.tick()
		m.confirm()
		for i := range 20 {
			if i == 15 {
				m.pass(stall)
			}
			before := m.c.Replica.Ticks()
			m.c.Replica.Tick()
			m.wait(func() bool { return m.c.Replica.Ticks() > before })
			m.pass(interval)
		}
		c := m.c.Clock
		c.mu.Lock()
		_, got, _ := c.mu.keeper.Renew(1, c.now())
		c.mu.Unlock()
		require.Equal(t, want, got, "after a stall of %v", stall)
		_, err := m.Renew(t.Context(), 1)
		require.NoError(t, err)
	}
}

// After missed ticks, a renewal needs a majority. It must not wait for a stalled store, too: the lease would expire.
func TestRenew_ConfirmsTheLeadershipWithoutTheApplyStage(t *testing.T) {
	m := lead(t, 2)
	m.grant(1, 3600)
	m.pass(2 * time.Second)
	m.stallApply()
	commit := m.c.Replica.Status().Commit
	require.NoError(t, m.c.Proposer.ProposeInTerm(m.c.Replica.Status().Term, &etcdserverpb.InternalRaftRequest{
		Header: &etcdserverpb.RequestHeader{ID: m.c.Proposer.NewID()}, LeaseGrant: &etcdserverpb.LeaseGrantRequest{ID: 2, TTL: 3600},
	}, dropped{}))
	m.c.Replica.Kick()
	m.wait(func() bool { return m.c.Replica.Status().Commit > commit })

	ttl, err := m.RenewHere(t.Context(), 1)
	require.NoError(t, err)
	require.EqualValues(t, 3600, ttl)

	m.cut.Store(true)
	m.pass(2 * time.Second)
	_, err = m.RenewHere(t.Context(), 1)
	require.ErrorIs(t, err, errs.NotPrimaryLessor)
}

// In each case another member may lead by now. This member is cut off, so it must not answer from its own state.
func TestRenew_NeedsAMajorityIfAnotherMemberMayLead(t *testing.T) {
	for name, c := range map[string]struct {
		id      int64
		prepare func(*leader)
		want    error
	}{
		"unknown lease": {2, func(m *leader) { m.cut.Store(true) }, errs.TimeoutWaitAppliedIndex},
		"transfer": {1, func(m *leader) {
			m.cut.Store(true)
			m.c.Replica.Transfer(2)
			synctest.Wait()
			m.tick()
		}, errs.NotPrimaryLessor},
		"late confirmation": {1, func(m *leader) {
			m.pass(2 * time.Second)
			m.onReply.Store(new(func() {
				m.now.Add(int64(2 * time.Second))
				m.cut.Store(true)
			}))
		}, errs.NotPrimaryLessor},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := lead(t, 2)
			m.grant(1, 3600)
			m.tick()
			m.confirm()
			synctest.Wait()
			c.prepare(m)
			_, err := m.RenewHere(t.Context(), c.id)
			require.ErrorIs(t, err, c.want, name)
		})
	}
}

// The member is suspended between its election and the promotion of its Keeper. Another member may lead by now.
func TestRenew_NeedsAMajorityAfterALatePromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := lead(t, 2)
		m.grant(1, 3600)
		synctest.Wait()
		m.cut.Store(true)
		m.now.Add(int64(8 * time.Second))
		_, err := m.RenewHere(t.Context(), 1)
		require.ErrorIs(t, err, errs.NotPrimaryLessor)
	})
}

// renewExpired starts the renewal of a lease that has expired and is not revoked yet. It needs a bubble of synctest.
func (m *leader) renewExpired(id int64) <-chan error {
	m.grant(id, 2)
	m.tick()
	m.now.Add(int64(3 * time.Second))
	renewed := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
		defer cancel()
		_, err := m.Renew(ctx, id)
		renewed <- err
	}()
	synctest.Wait()
	require.Empty(m.t, renewed, "the renewal waits for the revocation")
	return renewed
}

// The next leader extends all leases, so it may renew a lease that has expired here.
func TestRenew_MovesToTheNextLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := lead(t, 2)
		m.c.Renew = func(context.Context, []string, int64) (int64, error) { return 2, nil }
		renewed := m.renewExpired(1)
		require.NoError(t, m.c.Replica.Deliver(&raftpb.Message{
			Type: new(raftpb.MsgHeartbeat), From: new(uint64(2)), To: new(uint64(1)), Term: new(m.c.Replica.Status().Term + 1),
		}))
		synctest.Wait()
		m.tick()
		require.NoError(t, <-renewed)
	})
}

func TestTimeToLive_NeedsAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := lead(t, 2)
		m.grant(1, 60)
		m.propose(&etcdserverpb.InternalRaftRequest{Put: &etcdserverpb.PutRequest{Key: []byte("a"), Lease: 1}})
		m.tick()
		m.pass(2 * time.Second)
		for withKeys, keys := range map[bool][][]byte{false: nil, true: {[]byte("a")}} {
			res, err := m.TimeToLive(t.Context(), 1, withKeys)
			require.NoError(t, err)
			require.Equal(t, &etcdserverpb.LeaseTimeToLiveResponse{ID: 1, TTL: 58, GrantedTTL: 60, Keys: keys}, res)
		}
		m.cut.Store(true)
		_, err := m.TimeToLive(t.Context(), 1, false)
		require.ErrorIs(t, err, errs.TimeoutWaitAppliedIndex)
	})
}

// A grant is published before the Clock learns of it. A TTL of 0 would mean that the lease has expired.
func TestTimeToLive_OfALeaseThatTheClockLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := lead(t, 2)
		m.grant(1, 60)
		m.grant(2, 30)
		m.tick()
		m.c.Clock.Applied([]lease.Change{{Kind: lease.Revoked, ID: 1}})
		res, err := m.TimeToLive(t.Context(), 1, false)
		require.NoError(t, err)
		require.EqualValues(t, 60, res.TTL)
		require.Equal(t, []int64{2, 1}, m.ByExpiry(m.c.View().Leases))
	})
}
