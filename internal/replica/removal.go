package replica

import (
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// removal is the request that has removed this member, and its result.
type removal struct {
	id     uint64
	result any
}

// ownRemoval returns the ID of the request that removes this member, or 0. Any goroutine may call it.
func (r *Core) ownRemoval(entries []*raftpb.Entry) (id uint64) {
	for _, e := range entries {
		if request, own := r.c.Node.OwnRemoval(e); own {
			id = request
		}
	}
	return id
}

// refusedByOthers reports whether this member may end because others say that it was removed.
func (r *Core) refusedByOthers() bool {
	return slices.ContainsFunc(r.in.removedBy, r.c.Node.MayLeave)
}

// answerRemoval answers the client that has removed this member, once the others can continue
// without it. The client may switch the machine off then.
func (r *Core) answerRemoval() {
	if r.removal == nil || !r.c.Node.Status().Removed && !r.refusedByOthers() {
		return
	}
	if c := r.calls.take(r.removal.id); c != nil {
		c.Done(r.removal.result, nil)
		r.c.OnAnswered()
	}
	r.removal = nil
}

// ErrRemoved is returned when the member was removed from the cluster.
var ErrRemoved = errors.New("replica: this member was removed from the cluster")

// leave ends the member some time after its removal; see raft.Node.MustStay and
// raft.Node.MostRefuse. It runs at each tick.
func (r *Core) leave(removed bool) error {
	// A removed leader sends its commit index to the others.
	if words := r.c.Node.FinalHeartbeats(); len(words) > 0 {
		r.send(words)
	}
	switch {
	case !removed:
		r.removedAt = 0
		if r.c.Node.MustStay() && !r.saidStaying {
			r.saidStaying = true
			r.c.Logger.Info("this member was removed: it runs until another member has applied that")
		}
	case r.removedAt == 0:
		r.answerRemoval()
		r.removedAt = r.now // messages in flight, and answers to clients, have some time left
	case r.now >= r.removedAt+r.c.RetryTicks && r.c.Node.MostRefuse(r.in.removedBy), r.now >= r.removedAt+r.c.RequestTicks:
		return ErrRemoved
	}
	return nil
}
