package replica

import (
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
)

// Propose proposes data under id, which must be unique and be part of data. It does not wake
// the loop: call Kick after the last proposal. If Propose returns an error, nothing was queued
// and c gets no answer.
func (r *Core) Propose(id uint64, data []byte, c Caller) error {
	if r.gap.Load() > maxGap {
		r.calls.failed.Add(1)
		return errs.TooManyRequests
	}
	return r.enqueue(proposal{id: id, data: data, caller: c})
}

// enqueue puts a proposal into the inbox.
func (r *Core) enqueue(p proposal) error {
	err := r.inbox.propose(p, r.c.RequestTicks)
	if err != nil {
		r.calls.failed.Add(1)
	}
	return err
}

// maxGap is how many committed entries may wait to be applied before Propose refuses requests.
const maxGap = 5000

// ProposeInTerm does the same as Propose for a decision of the leader of a term, such as the
// revocation of a lease. If this member does not lead in that term any more, the answer is
// errs.ProposalDropped, and the proposal was never logged. Raft itself would forward it to the
// next leader. The limit maxGap does not apply, because such proposals shrink the state. c may be a CommitCaller.
func (r *Core) ProposeInTerm(term, id uint64, data []byte, c Caller) error {
	return r.enqueue(proposal{id: id, data: data, caller: c, term: term})
}

// ProposeChange does the same as Propose for a configuration change, a raftpb.ConfChange with that ID. The limit
// maxGap does not apply. The change is held until earlier changes are applied. The callback allowed, if not nil,
// is called on the loop's goroutine before each attempt. If it returns an error, c gets that error and nothing
// was logged. A leader of this version logs no other change between the last call of allowed and this change.
func (r *Core) ProposeChange(id uint64, data []byte, allowed func() error, c Caller) error {
	return r.enqueue(proposal{id: id, data: data, caller: c, change: true, allowed: allowed})
}

// Read requests a read barrier. When c is called without an error, everything acknowledged
// before this call can be read. Call Kick, as for Propose.
func (r *Core) Read(c Caller) error { return r.inbox.read(c, r.c.RequestTicks) }

// Confirm is like Read, but c is called as soon as a majority has confirmed the leader, without a wait for the apply
// stage. If Status then shows this member as the leader of the same term as before the call, it was that leader.
func (r *Core) Confirm(c Caller) error { return r.inbox.read(confirmation{c}, r.c.RequestTicks) }

// Receive queues a message from another member, which must have been checked (see
// raft.Node.Step). The Core keeps the message. An error means that it was dropped. Call Kick,
// as for Propose.
func (r *Core) Receive(m *raftpb.Message) error { return r.inbox.receive(m, r.mostQueued(m)) }

// ReportUnreachable reports that messages to a member were lost.
func (r *Core) ReportUnreachable(id uint64) { r.inbox.unreachable(id) }

// Transfer begins to transfer leadership to another member, if this one leads.
func (r *Core) Transfer(to uint64) { r.inbox.transfer(to) }

// TransferToBest begins to transfer leadership to the active voter with the longest log, if this
// member leads and there is one.
func (r *Core) TransferToBest() { r.inbox.transfer(anybody) }

// anybody stands for any member; it is no member's ID.
const anybody = math.MaxUint64

// ReportRemoved reports that another member says this one was removed from the cluster. This member may not have
// received the removal itself. If a majority of the other voters has reported it, the replica stops with
// ErrRemoved after RetryTicks, so that messages in flight can still arrive. Otherwise it stops after
// RequestTicks, unless the others may still need it.
func (r *Core) ReportRemoved(by uint64) { r.inbox.reportRemoved(by) }

// Kick wakes the loop if Propose, Read or Receive has queued something since the last Kick. Otherwise
// it costs one atomic load, so a connection can call it after reads that it has answered itself.
func (r *Core) Kick() { r.inbox.announce() }

// Tick advances the logical clock by one. Ticks that arrive before the loop has processed the previous one
// count only for the timeouts of requests. If the loop is stalled, Tick answers the requests that have timed out.
func (r *Core) Tick() {
	elapsed, missed := r.inbox.tick()
	r.expireIfStalled(elapsed, missed)
}
