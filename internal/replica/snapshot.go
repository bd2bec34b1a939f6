package replica

import (
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"etcd.alt/internal/raft"
	"etcd.alt/internal/wal"
)

// install is a snapshot that is to replace state and log. All later writes of raft wait for it.
type install struct {
	tasks   []*raft.Append // the first has the snapshot; the others come after it
	running bool           // the task is handed over
}

// untilSnapshot returns the tasks before the first with a snapshot. It keeps that one and the
// tasks after it.
func (r *Core) untilSnapshot(tasks []*raft.Append) []*raft.Append {
	i := slices.IndexFunc(tasks, func(a *raft.Append) bool { return a.Snapshot != nil })
	if i < 0 {
		return tasks
	}
	r.install.tasks = slices.Clone(tasks[i:])
	return tasks[:i]
}

// dropUnwanted deletes the states of snapshots that raft has ignored because they were not
// newer.
func (r *Core) dropUnwanted() {
	for _, m := range r.offered {
		installs := func(a *raft.Append) bool {
			return a.Snapshot != nil && a.Snapshot.GetIndex() == m.GetIndex() && a.Snapshot.GetTerm() == m.GetTerm()
		}
		if !slices.ContainsFunc(r.install.tasks, installs) {
			r.c.State.Drop(m)
		}
	}
	r.offered = r.offered[:0]
}

// whileInstalling lets raft answer other members while a snapshot is installed, and keeps its
// writes for later. It reports whether raft had work.
func (r *Core) whileInstalling() (bool, error) {
	out := r.c.Node.Ready()
	if len(out.Applies) > 0 {
		return false, errors.New("replica: raft hands out entries to apply before a snapshot is installed")
	}
	if len(out.Send) > 0 {
		r.send(out.Send)
	}
	for _, a := range out.Reads {
		r.reads.answered(a)
	}
	r.install.tasks = append(r.install.tasks, out.Appends...)
	r.dropUnwanted()
	return len(out.Send)+len(out.Appends)+len(out.Reads) > 0, r.beginInstall()
}

// beginInstall hands the snapshot over when both stages are idle.
func (r *Core) beginInstall() error {
	if r.install.running || r.appends.running > 0 || r.applying > 0 {
		return nil
	}
	// The parked commit index is below the snapshot.
	r.appends.parked, r.install.running = nil, true
	s := r.install.tasks[0].Snapshot
	r.c.Logger.Info("installing snapshot", zap.Uint64("index", s.GetIndex()), zap.Uint64("term", s.GetTerm()))
	r.stages.Install(r.install.tasks[0])
	return nil
}

// InstallSnapshot is the install stage. It replaces state and log, writes the rest of the task, and reports to
// the inbox. After a crash at any moment, either the member has the old state with the old log, or it has the
// new state and can finish the install.
func (r *Core) InstallSnapshot(a *raft.Append) { r.inbox.putInstalled(r.installSnapshot(a)) }

func (r *Core) installSnapshot(a *raft.Append) error {
	at := wal.Position{Index: a.Snapshot.GetIndex(), Term: a.Snapshot.GetTerm()}
	begun := wal.Batch{Installing: &wal.Installing{Position: at, ConfState: a.Snapshot.GetConfState()}}
	if err := r.c.Log.Append(begun); err != nil {
		return fmt.Errorf("replica: begin to install a snapshot: %w", err)
	}
	if err := r.c.Log.Sync(); err != nil {
		return fmt.Errorf("replica: begin to install a snapshot: %w", err)
	}
	if err := r.c.State.Install(a.Snapshot); err != nil {
		return fmt.Errorf("replica: install a snapshot: %w", err)
	}
	if err := r.c.Log.Reset(at); err != nil {
		return fmt.Errorf("replica: begin the log behind a snapshot: %w", err)
	}
	_, err := r.writeLog([]*raft.Append{a}, true)
	return err
}

// installed continues after a snapshot was installed.
func (r *Core) installed() error {
	tasks := r.install.tasks
	r.install = install{}
	if err := r.c.Node.Appended(tasks[0]); err != nil {
		return err
	}
	r.c.State.Drop(tasks[0].Snapshot) // it may have been received again during the install
	r.c.Logger.Info("installed snapshot", zap.Uint64("index", tasks[0].Snapshot.GetIndex()))
	if rest, sync := r.appends.gather(r.untilSnapshot(tasks[1:])); len(rest) > 0 {
		if err := r.appendInPlace(rest, sync); err != nil {
			return err
		}
	}
	if r.reads.release(r.c.Node.Status().Applied) {
		r.c.OnAnswered()
	}
	if r.c.OnConfChange != nil {
		r.c.OnConfChange()
	}
	return nil
}

// checkpoint is the copy of the state for a follower.
type checkpoint struct {
	making  bool
	index   uint64 // last entry in the copy; 0 for no copy
	offered int64  // tick at which it was offered
	pause   int64  // tick before which no other copy is made
	wait    int64  // ticks of the last pause; 0 after a success
	unmade  int    // consecutive copies that have failed
	leaving bool   // failed copies have begun a transfer of the leadership
	stay    int64  // tick before which they begin no other transfer
	// catchingUp has the members that got a snapshot, until they are nearly up to date.
	catchingUp []receiver
}

// receiver is a member that got a snapshot.
type receiver struct {
	id     uint64
	index  uint64 // last entry that it has, by the snapshot or from the log
	active int64  // last tick at which it was active
}

// failed delays the next copy. The delay doubles with each consecutive failure, within [least, most] ticks.
// Each copy costs a flush. Without the delay, a receiver without enough disk space would cause
// ten copies a second.
func (c *checkpoint) failed(now, least, most int64) {
	c.wait = min(max(2*c.wait, least), most)
	c.pause = now + c.wait
}

// upkeepCopy starts a copy for a follower that needs one. It deletes a copy that is not being sent if this
// member no longer leads, or if the copy was offered more than RequestTicks ago.
func (r *Core) upkeepCopy(leads bool) {
	node := r.c.Node
	node.Unpin()
	if r.copy.leaving && !leads {
		r.copy.leaving, r.copy.stay = false, r.now+stayRequests*r.c.RequestTicks
	}
	if r.copy.index != 0 && (!leads || r.now > r.copy.offered+r.c.RequestTicks) && node.Withdraw() {
		r.discard()
	}
	if r.copy.making || r.copy.index != 0 || !leads || r.now < r.copy.pause || !node.SnapshotWanted() {
		return
	}
	r.copy.making = true
	node.Pin()
	r.stages.Checkpoint()
}

// MakeCheckpoint is the stage that copies the state. It reports to the inbox.
func (r *Core) MakeCheckpoint() {
	meta, err := r.c.State.Checkpoint()
	r.inbox.putCopied(&copied{meta, err})
}

// copied processes the result of a copy.
func (r *Core) copied(c *copied) {
	r.copy.making = false
	if c.err != nil {
		r.c.Node.Decline()
		r.copy.failed(r.now, r.c.RequestTicks, r.c.RequestTicks)
		r.c.Logger.Error("failed to create snapshot for lagging member", zap.Error(c.err))
		r.leaveIfCopiesFail()
		return
	}
	r.copy.index, r.copy.offered = c.meta.GetIndex(), r.now
	r.copy.unmade, r.copy.leaving = 0, false
	r.c.Node.Offer(c.meta)
}

// A leader transfers its leadership after mostUnmade failed copies. If that succeeds, it does not repeat it for stayRequests
// timeouts of a request: the copies of all voters may fail, and each new leader extends all leases.
const (
	mostUnmade   = 2
	stayRequests = 100
)

// leaveIfCopiesFail is called after a failed copy. The cause may be a damaged file that no request reads, and another voter
// can then send the snapshot.
func (r *Core) leaveIfCopiesFail() {
	c, node := &r.copy, r.c.Node
	if c.unmade++; c.unmade >= mostUnmade && r.now >= c.stay && node.Status().IsLeader && node.TransferToBest() {
		c.unmade, c.leaving = 0, true
		r.c.Logger.Warn("cannot create a snapshot: transferring leadership")
	}
}

// snapshotSent processes the result of a MsgSnap. The result may belong to an earlier snapshot, which was
// given up because its receiver was not active. In that case the present copy is for another member, and is
// kept.
func (r *Core) snapshotSent(s snapshotSent) {
	r.c.Node.ReportSnapshot(s.to, s.ok)
	got := receiver{id: s.to, active: r.now}
	if s.to == r.c.Node.Receiver() {
		got.index = r.copy.index
		r.discard()
	}
	r.copy.catchingUp = slices.DeleteFunc(r.copy.catchingUp, func(c receiver) bool { return c.id == s.to })
	if s.ok {
		r.copy.wait, r.copy.catchingUp = 0, append(r.copy.catchingUp, got)
	} else {
		r.copy.failed(r.now, r.c.RetryTicks, r.c.RequestTicks)
	}
}

// discard deletes the copy.
func (r *Core) discard() {
	if r.copy.index != 0 {
		r.c.State.Discard(r.copy.index)
		r.copy.index = 0
	}
}

// ReportSnapshot reports whether a MsgSnap has reached its member. It must be called once for
// each MsgSnap.
func (r *Core) ReportSnapshot(id uint64, ok bool) { r.inbox.putSent(snapshotSent{id, ok}) }
