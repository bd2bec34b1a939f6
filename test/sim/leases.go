package sim

import (
	"errors"
	"fmt"
	"math"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/replica"
)

// decision is a leader's proposal that is valid only in the term in which it was made.
type decision struct {
	term  uint64
	lease int64 // the lease to revoke; 0 for a checkpoint
}

// promise is the time before which a renewed lease must not end, with the number of entries
// that the promising member had applied.
type promise struct {
	until   time.Duration
	applied uint64
}

// promiseSlack is how long before its promised time a lease may end. A leader that is cut off
// may renew for slightly more than two election timeouts. A new leader takes over after one
// election timeout, and extends leases by one more.
const promiseSlack = 1500 * time.Millisecond

// takesOver implements replica.Config.OnBecomeLeader.
func (h *host) takesOver(term uint64) {
	if h.keeper.Term() != term {
		h.keeper.BecomeLeader(term)
	}
}

// keeping promotes or demotes the lease keeper to match the raft status. It returns the keeper
// on an established leader, and nil otherwise.
func (h *host) keeping() *lease.Keeper {
	s := h.core.Status()
	switch {
	case s.Established && s.Term == h.keeper.Term():
		return h.keeper
	case !s.IsLeader || s.Term != h.keeper.ExpectedTerm():
		h.keeper.Demote()
	}
	if !s.Established {
		return nil
	}
	h.keeper.Promote(s.Term, h.machine.View().Leases, h.c.clock.now)
	return h.keeper
}

// lookAtLeases runs at each tick. On a leader it proposes the due revocations and checkpoints.
func (h *host) lookAtLeases() {
	k := h.keeping()
	if k == nil {
		return
	}
	view := h.machine.View().Leases
	k.Ticked(h.c.clock.now)
	due := k.Look(h.c.clock.now, func(id int64) int { return view.CountKeys(id, 100) })
	for _, id := range due.Revoke {
		h.endLease(id)
	}
	if len(due.Checkpoint) > 0 {
		h.decide(0, checkpointOf(due.Checkpoint...), heard(func(any, error) {}))
	}
}

// endLease revokes an expired lease. This is an operation of its own in the history, because it
// deletes keys without a client's request.
func (h *host) endLease(id int64) {
	op := &operation{ask: question{kind: revoke, lease: id}, called: h.c.stamp(), returned: math.MaxInt64}
	h.c.history = append(h.c.history, op)
	op.id = h.decide(id, &etcdserverpb.InternalRaftRequest{LeaseRevoke: &etcdserverpb.LeaseRevokeRequest{ID: id}}, heard(func(result any, err error) {
		switch {
		case err == nil:
			op.answer, op.outcome = answerOf(result.(*machine.Result), op.ask), answered
		case errors.Is(err, errs.LeaseNotFound):
			op.answer, op.outcome = answer{err: errs.LeaseNotFound.Name()}, answered
		case errors.Is(err, errs.ProposalDropped), errors.Is(err, errs.TooManyRequests):
			op.outcome = refused
		}
		if op.outcome == answered {
			op.returned = h.c.stamp()
		}
		if err != nil {
			h.keeper.Retry(id, h.c.clock.now)
		}
	}))
}

func checkpointOf(leases ...lease.Lease) *etcdserverpb.InternalRaftRequest {
	r := &etcdserverpb.LeaseCheckpointRequest{}
	for _, l := range leases {
		r.Checkpoints = append(r.Checkpoints, &etcdserverpb.LeaseCheckpoint{ID: l.ID, Remaining_TTL: l.Remaining})
	}
	return &etcdserverpb.InternalRaftRequest{LeaseCheckpoint: r}
}

// decide proposes a leader's decision, and returns the ID of the request.
func (h *host) decide(id int64, r *etcdserverpb.InternalRaftRequest, c replica.Caller) uint64 {
	h.c.nextID++
	r.Header = &etcdserverpb.RequestHeader{ID: h.c.nextID}
	if v := h.machine.View().Auth; v.Enabled && r.LeaseRevoke != nil {
		r.Header.Username, r.Header.AuthRevision = auth.Root, v.Revision
	}
	data, err := r.MarshalVT()
	if err != nil {
		panic(err) // encoding plain fields cannot fail
	}
	term := h.keeper.Term()
	h.c.decided[r.Header.ID] = decision{term, id}
	h.c.say("host %d decides in term %d: %d: %v%v", h.id, term, r.Header.ID, r.LeaseRevoke.GetID(), r.LeaseCheckpoint.GetCheckpoints())
	if err := h.core.ProposeInTerm(term, r.Header.ID, data, c); err != nil {
		c.Done(nil, err)
	}
	h.wake()
	return r.Header.ID
}

// heard adapts a function to replica.Caller.
type heard func(result any, err error)

// Done implements replica.Caller.
func (f heard) Done(result any, err error) { f(result, err) }

// renew renews a lease, as the service of a leader does.
func (h *host) renew(id int64, c replica.Caller) {
	k := h.keeping()
	if k == nil {
		c.Done(nil, errs.ProposalDropped)
		return
	}
	ttl, came, mark := k.Renew(id, h.c.clock.now)
	h.answerRenewal(id, c, ttl, came, mark)
}

// answerRenewal acts on the keeper's result for a renewal. It records the promise only when it answers the
// client, because clients count the TTL from the answer.
func (h *host) answerRenewal(id int64, c replica.Caller, ttl int64, came lease.Renewal, mark uint32) {
	now, term := h.c.clock.now, h.keeper.Term()
	switch came {
	case lease.Renewed:
		h.c.promised[id] = promise{now + time.Duration(ttl)*time.Second, h.machine.View().Applied}
		h.c.out.Renewals++
		c.Done(nil, nil)
	case lease.LeadershipUnconfirmed:
		err := h.core.Read(heard(func(_ any, err error) {
			if err == nil && h.keeper.Term() == term {
				h.keeper.ConfirmLeader(now)
			}
			c.Done(nil, errs.ProposalDropped) // the client tries again
		}))
		if err != nil {
			c.Done(nil, err)
		}
		h.wake()
	case lease.NeedsCheckpoint:
		h.decide(0, checkpointOf(lease.Lease{ID: id}), heard(func(_ any, err error) {
			if err != nil || h.keeping() == nil || h.keeper.Term() != term {
				c.Done(nil, errs.ProposalDropped)
				return
			}
			ttl, came, mark := h.keeper.CheckpointApplied(id, mark, h.c.clock.now)
			h.answerRenewal(id, c, ttl, came, mark)
		}))
	default:
		c.Done(nil, errs.LeaseNotFound)
	}
}

// checkDecision checks an entry that is applied for the first time: a decision must be logged in the term
// in which it was made. No lease may expire more than promiseSlack before its promised time.
func (c *Cluster) checkDecision(h *host, e *raftpb.Entry) {
	r := &etcdserverpb.InternalRaftRequest{}
	if e.GetType() != raftpb.EntryNormal || r.UnmarshalVT(e.GetData()) != nil {
		return
	}
	d, ok := c.decided[r.Header.GetID()]
	if !ok {
		return
	}
	if d.term != e.GetTerm() {
		c.fail(fmt.Errorf("host %d applies entry %d of term %d, and the leader of term %d had decided it (%v)", h.id, e.GetIndex(), e.GetTerm(), d.term, d))
	}
	if d.lease == 0 {
		return
	}
	c.out.Ended++
	p := c.promised[d.lease]
	if p.applied >= c.model.grantedAt[d.lease] && c.clock.now < p.until-promiseSlack {
		c.fail(fmt.Errorf("lease %d ends at entry %d, and was promised to live until %v", d.lease, e.GetIndex(), p.until))
	}
}
