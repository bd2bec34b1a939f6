package replica

import (
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Followers forward their proposals to the leader and never resend them. Raft drops them if the leader is
// transferring its leadership, or has just lost it. Their clients would wait for a timeout, as a follower cannot
// know that a proposal was dropped. So the proposals are kept here, for up to half of RequestTicks, until this
// member leads again or can forward them to the next leader. A dropped proposal is in no log, so none is logged
// twice.
//
// A leader that has lost its leadership without a transfer relays nothing. It was probably cut off or paused. Its
// followers have then failed their proposals (orphans.go), and their clients have gone on to later writes.

// maxRelayedBytes is the size of the kept proposals at which further ones are dropped. It is as much as four followers
// forward.
const maxRelayedBytes = 4 * (maxForwardedBytes + maxBatchBytes)

// relayed has the kept proposals of other members, in the order of their arrival.
type relayed struct {
	messages []keptMessage
	bytes    int
	resume   int64 // tick before which proposals are dropped
}

type keptMessage struct {
	*raftpb.Message
	size     int
	deadline int64 // tick at which it is dropped
}

// relay processes proposals of another member.
func (r *Core) relay(m *raftpb.Message) {
	if m.GetReject() {
		r.noteRejection(m)
		return
	}
	k := &r.relayed
	if r.noteDeposition(); r.now < k.resume && !r.c.Node.Status().IsLeader {
		return
	}
	if r.rejects(m) || !r.handsOver(m) && len(k.messages) == 0 && r.accepts(m) {
		return
	}
	if k.bytes < maxRelayedBytes {
		size := proto.Size(m)
		k.messages = append(k.messages, keptMessage{m, size, r.now + r.c.RequestTicks/2})
		k.bytes += size
	}
}

// noteDeposition drops the proposals of other members for RequestTicks if this member has lost its leadership without a
// transfer since the status was published.
func (r *Core) noteDeposition() {
	if was := r.status.Load(); was != nil && was.IsLeader && !was.Transferring && !r.c.Node.Status().IsLeader {
		r.relayed = relayed{resume: r.now + r.c.RequestTicks}
	}
}

// handsOver begins to transfer the leadership if this member leads and the proposals remove it. It reports
// whether it began a transfer. The next leader appends the removal to its log, so the others need not wait
// for an election. If the transfer fails, this member appends the removal itself.
func (r *Core) handsOver(m *raftpb.Message) bool {
	return r.ownRemoval(m.GetEntries()) != 0 && r.c.Node.Status().IsLeader && r.c.Node.TransferToBest()
}

// accepts offers proposals of another member to raft, and reports whether raft has logged or forwarded them. It
// offers nothing while leaderAway is true.
func (r *Core) accepts(m *raftpb.Message) bool {
	return !r.leaderAway() && r.c.Node.StepProposals(m) == nil
}

// relayAgain processes the kept proposals, until raft drops one again.
func (r *Core) relayAgain() {
	r.noteDeposition()
	k := &r.relayed
	n := 0
	for ; n < len(k.messages); n++ {
		one := k.messages[n]
		if one.deadline > r.now && !r.rejects(one.Message) && !r.accepts(one.Message) {
			break
		}
		k.bytes -= one.size
	}
	k.messages = append([]keptMessage(nil), k.messages[n:]...) // a slice of the old array would keep all messages in memory
}
