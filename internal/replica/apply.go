package replica

import (
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/raft"
)

// outcome is the result of an apply task.
type outcome struct {
	changes []*raftpb.ConfChange
	conf    *raftpb.ConfState
	removal *removal // set if the task removed this member
	err     error
}

// maxLoopBytes limits a task that the loop applies itself. So many bytes can have tens of thousands of puts.
const maxLoopBytes = 512 << 10

// mayBlock reports whether the entries may take too long for the loop.
func (r *Core) mayBlock(entries []*raftpb.Entry) bool {
	bytes, wanted := 0, r.calls.has
	return r.c.MayBlock != nil && slices.ContainsFunc(entries, func(e *raftpb.Entry) bool {
		bytes += len(e.GetData())
		return bytes > maxLoopBytes || e.GetType() == raftpb.EntryNormal && r.c.MayBlock(e.GetData(), wanted)
	})
}

// ApplyEntries is the apply stage: it applies successive tasks and reports each to the inbox. Small tasks are applied
// together, so that they share a commit and their waits for the disk. Otherwise a slow stage would stay slow: it would answer
// clients one by one, and so get a task for each.
func (r *Core) ApplyEntries(tasks ...*raft.Apply) {
	for len(tasks) > 0 {
		entries, n := join(tasks, min(mostJoined, int(joinedTime/max(r.entryTime, time.Microsecond))))
		began := r.c.Now()
		o := r.apply(entries)
		r.entryTime = (r.c.Now() - began) / time.Duration(len(entries))
		if o.err == nil {
			o.err = r.tendState(entries)
			r.applyFailed = o.err
		}
		for _, a := range tasks[:n] {
			r.inbox.putApplied(finished{a, o})
		}
		tasks = tasks[n:]
	}
}

// Limits of joined tasks, in which the first answer waits for the last entry. A small entry may take seconds, so the
// time is estimated from the last batch.
const (
	mostJoined = 64 // entries
	joinedTime = 100 * time.Millisecond
)

// join returns the entries of the first n tasks; n is at least 1. The argument most limits the entries of several tasks. A task with a change of
// the configuration stays alone, because raft needs its own outcome.
func join(tasks []*raft.Apply, most int) (entries []*raftpb.Entry, n int) {
	count, bytes := 0, 0
	ends := func(e *raftpb.Entry) bool {
		count, bytes = count+1, bytes+len(e.GetData())
		return count > most || bytes > maxLoopBytes || e.GetType() != raftpb.EntryNormal
	}
	for n < len(tasks) && !slices.ContainsFunc(tasks[n].Entries, ends) {
		n++
	}
	if n <= 1 {
		return tasks[0].Entries, 1
	}
	entries = make([]*raftpb.Entry, 0, count)
	for _, a := range tasks[:n] {
		entries = append(entries, a.Entries...)
	}
	return entries, n
}

// sliceBytes is how many applied bytes earn a slice of the sweep. They have about as many small puts as
// the largest slice can make up for. With one slice for each task, large tasks would outrun the sweep without bound.
const sliceBytes = 256 << 10

// tendState flushes and sweeps the state after a task of the apply stage. The loop does that only while the stage
// is idle, and under load the stage may never be idle.
//
// A busy state gets only the slices that the writes have earned. They may block, as Apply does. Without them, garbage
// would grow as long as the disk limits the writes.
func (r *Core) tendState(entries []*raftpb.Entry) error {
	for _, e := range entries {
		r.unswept += len(e.GetData())
	}
	if !r.c.State.Busy() {
		if r.flushDue.Swap(false) {
			if err := r.c.State.Flush(); err != nil {
				return err
			}
		}
		r.unswept = max(r.unswept, sliceBytes)
	}
	for ; r.unswept >= sliceBytes; r.unswept -= sliceBytes {
		if more, err := r.c.State.Sweep(); err != nil || !more {
			r.unswept = 0
			return err
		}
	}
	return nil
}

// apply applies the entries of tasks. If this member becomes an established leader within them, they are applied in
// two parts, with a call of OnBecomeLeader in between.
//
// After an error it applies nothing more. Later tasks may already be queued for the stage. If they were
// applied, the state would permanently lack the entries of the failed task.
func (r *Core) apply(entries []*raftpb.Entry) (o outcome) {
	if r.applyFailed != nil {
		return outcome{err: r.applyFailed}
	}
	if own, takes := r.takesOver(entries); takes {
		if own > 0 {
			r.applyEntries(&o, entries[:own])
		}
		if entries = entries[own:]; o.err == nil {
			r.c.OnBecomeLeader(r.tookOver)
		}
	}
	if o.err == nil {
		r.applyEntries(&o, entries)
	}
	if o.err == nil {
		r.c.OnAnswered()
	}
	r.applyFailed = o.err
	return o
}

// takesOver returns the position in entries of the first entry of the term in which this member leads. The
// second result is false if the last entry is not of such a term, or if OnBecomeLeader is nil or was already
// called for that term.
func (r *Core) takesOver(entries []*raftpb.Entry) (own int, takes bool) {
	term := entries[len(entries)-1].GetTerm()
	if r.c.OnBecomeLeader == nil || term == r.tookOver {
		return 0, false
	}
	if s := r.status.Load(); !s.IsLeader || s.Term != term {
		return 0, false
	}
	r.tookOver = term
	return slices.IndexFunc(entries, func(e *raftpb.Entry) bool { return e.GetTerm() == term }), true
}

// applyEntries applies entries and adds the results to o.
func (r *Core) applyEntries(o *outcome, entries []*raftpb.Entry) {
	own := r.ownRemoval(entries)
	changes, conf, err := r.c.State.Apply(entries, r.calls.has, func(id uint64, result any, err error) {
		if own != 0 && id == own && err == nil {
			o.removal = &removal{id, result}
			return
		}
		if c := r.calls.take(id); c != nil {
			c.Done(result, err)
		}
	})
	o.changes, o.conf, o.err = append(o.changes, changes...), conf, err
}

// finish acknowledges an apply task to raft.
func (r *Core) finish(a *raft.Apply, o outcome) error {
	if o.err != nil {
		return fmt.Errorf("replica: apply: %w", o.err)
	}
	for _, e := range a.Entries {
		r.unflushed += uint64(len(e.GetData()))
		r.untrimmed += uint64(len(e.GetData()))
	}
	conf, err := r.c.Node.Applied(a, o.changes)
	if err != nil {
		return err
	}
	if conf != nil && !sameVoters(conf, o.conf) {
		return fmt.Errorf("replica: after entry %d raft has the configuration %v and the state %v", a.Index(), conf, o.conf)
	}
	if r.reads.release(a.Index()) {
		r.c.OnAnswered()
	}
	if words := r.c.Node.RemovalMessages(); len(words) > 0 {
		r.send(words) // before the connections to removed members are closed
	}
	if o.removal != nil {
		r.removal = o.removal
		r.answerRemoval()
	}
	if len(r.relayed.messages) > 0 {
		r.offerAt = true // raft may have room for them now
	}
	if conf != nil {
		r.offerAt = true // retry a change that was held for this one, and the proposals behind it
		if r.c.OnConfChange != nil {
			r.c.OnConfChange()
		}
	}
	return nil
}

func sameVoters(a, b *raftpb.ConfState) bool {
	return slices.Equal(a.GetVoters(), b.GetVoters()) && slices.Equal(a.GetLearners(), b.GetLearners())
}
