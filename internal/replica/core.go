package replica

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/api/errs"
	"etcd.alt/internal/raft"
)

// Core is the loop without its goroutines. Its owner calls Turn when there is something in the inbox; Turn does
// all pending work. Only the owner calls Turn and Finish. Only Stages calls WriteLog, ApplyEntries, PrepareLog,
// MakeCheckpoint and InstallSnapshot. All other exported methods may be called on any goroutine.
type Core struct {
	c      Config
	stages Stages
	inbox  *inbox
	calls  *calls

	status atomic.Pointer[Status]
	alone  atomic.Bool
	gap    atomic.Int64 // entries committed and not yet applied
	ticks  atomic.Int64 // a copy of now

	stalled, blocked, soleVoter atomic.Bool // see Stalled and Blocked

	// The owner uses the fields from here on.
	in      batch
	now     int64   // ticks so far
	startup startup // any goroutine may wait for its channels

	held      []proposal // not accepted by raft: there is no leader, or it is changing
	relayed   relayed
	forwarded forwarded
	changes   []forwardedChange
	awaited   []awaitedCommit
	offerAt   bool // held and relayed may be proposed again
	away      away
	pause     pause
	tenure    tenure // of the current term
	orphans   tenure // of a leader that has failed, until its proposals are answered
	ledSince  int64  // inbox.elapsed when the present leader was first seen in its term
	readTerm  uint64 // the last term in which repeatEarlyRound has acted
	reads     reads

	appends  appends
	applying int           // apply tasks on the apply goroutine or in r.waiting
	waiting  []*raft.Apply // apply tasks that wait until appends.changing is 0
	install  install
	offered  []*raftpb.SnapshotMetadata // snapshots that were given to raft
	copy     checkpoint
	sweptFor time.Duration // time in State.Sweep since the last rest

	removal     *removal // the request that removed this member, until it is answered
	removedAt   int64    // tick at which the member was removed, or learned of it
	saidStaying bool

	progress     []raft.Progress
	slowDisk     slowDisk
	uncommitted  uncommitted
	firstNeeded  uint64 // first entry that the leader keeps for a member that lacks it; 0 if unknown
	untrimmed    uint64 // bytes of the entries that were applied since the last trim
	unflushed    uint64 // bytes of the entries that were applied since the loop last requested a flush
	flushedEntry uint64 // the applied index at that flush, which may still be running
	prepareAt    int64  // tick before which no segment is prepared

	// The apply stage owns tookOver, unswept, entryTime and applyFailed; the append stage owns appendFailed.
	tookOver     uint64        // the term in which OnBecomeLeader was called
	unswept      int           // applied bytes that have not had their slice of the sweep
	entryTime    time.Duration // the mean time of an entry in the last batch of the apply stage
	applyFailed  error         // nothing is applied after it
	appendFailed error         // nothing is written to the log after it

	// Shared by the loop and its stages.
	releasable    atomic.Uint64 // last entry that the log may delete; reset to 0 by release
	flushDue      atomic.Bool   // the loop or the apply stage must flush the state
	prepareFailed atomic.Bool
	resting       atomic.Bool // the loop does not sweep; see Config.Rest
}

// NewCore builds a Core. The Core takes ownership of c.Node and c.Log.
func NewCore(c Config, stages Stages) *Core {
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	r := &Core{c: c, stages: stages, inbox: newInbox(), calls: newCalls(), startup: newStartup(c.Node)}
	r.reads.roundID = c.FirstRead
	r.publish()
	return r
}

// Turn does the work that raft returns, then processes the inbox, and repeats until both are exhausted. After
// an error the member must stop; the owner still calls Finish.
func (r *Core) Turn() error {
	for {
		if more, err := r.turnOnce(); err != nil || !more {
			return err
		}
	}
}

// turnOnce does the same as Turn for at most two batches from the inbox. It reports whether more
// work may be pending.
func (r *Core) turnOnce() (more bool, err error) {
	for range 2 {
		for more = true; more; {
			if more, err = r.work(); err != nil {
				return false, err
			}
		}
		r.publish()
		if err := r.sweep(); err != nil {
			return false, err
		}
		r.inbox.take(&r.in, r.wantsProposals())
		if r.in.empty() {
			return false, nil
		}
		if err := r.step(); err != nil {
			return false, err
		}
	}
	return true, nil
}

// work does the tasks that raft returns, and reports whether there were any.
func (r *Core) work() (bool, error) {
	if err := r.c.Node.CampaignAlone(); err != nil {
		return false, fmt.Errorf("replica: campaign: %w", err)
	}
	if len(r.install.tasks) > 0 {
		return r.whileInstalling()
	}
	r.offerHeld()
	if r.reads.due() {
		r.reads.begin(r.c.Node.ReadIndex, r.c.Node.Status().Term, r.now+r.c.RetryTicks)
	}
	out := r.c.Node.Ready()
	r.reportAppends(out.Appends)
	before := r.untilSnapshot(out.Appends)
	r.dropUnwanted()
	if len(out.Appends)+len(out.Applies)+len(out.Send)+len(out.Reads) == 0 {
		return false, nil
	}
	if len(out.Send) > 0 {
		r.send(out.Send)
	}
	for _, a := range out.Reads {
		r.reads.answered(a)
	}
	tasks, sync := r.appends.gather(before)
	// If there are both appends and applies, the append goroutine writes while the entries are
	// applied here. A configuration change is applied only after its commit is on disk: the
	// removed member may then be gone for ever, and possibly no other member knows of the commit.
	handOver := len(tasks) > 0 && (r.appends.running > 0 || sync && (!r.syncsInPlace() || len(out.Applies) > 0))
	if handOver {
		r.appendInStage(tasks)
	}
	for _, a := range out.Applies {
		if r.appends.changing > 0 {
			r.applying++
			r.waiting = append(r.waiting, a)
			continue
		}
		if !r.stages.InPlace() || r.applying > 0 || r.c.State.Busy() || r.mayBlock(a.Entries) {
			r.applying++
			r.stages.Apply(a)
			continue
		}
		if err := r.finish(a, r.apply(a.Entries)); err != nil {
			return false, err
		}
	}
	if len(tasks) > 0 && !handOver {
		if err := r.appendInPlace(tasks, sync); err != nil {
			return false, err
		}
	}
	if len(out.Reads) > 0 && r.reads.release(r.c.Node.Status().Applied) {
		r.c.OnAnswered()
	}
	return true, nil
}

// step processes the batch from the inbox.
func (r *Core) step() error {
	r.notePause()
	// The callers are registered before anything waits for the disk, so that they time out; see expireIfStalled.
	r.calls.add(r.in.proposals)
	r.reads.add(r.in.reads)
	if r.in.broken != nil {
		return r.in.broken
	}
	if err := r.takeResults(); err != nil {
		return err
	}
	if err := r.stepMessages(); err != nil {
		return err
	}
	node := r.c.Node
	for _, id := range r.in.lost {
		node.ReportUnreachable(id)
		if id == node.Status().Leader {
			r.forwarded = forwarded{} // the batches may be lost
		}
	}
	for _, s := range r.in.sent {
		r.snapshotSent(s)
	}
	switch r.in.transfer {
	case 0:
	case anybody:
		node.TransferToBest()
	default:
		node.Transfer(r.in.transfer)
	}
	if len(r.in.proposals) > 0 {
		r.propose()
	}
	if r.in.ticked {
		return r.tick()
	}
	r.trimEarly()
	return nil
}

// takeResults processes the results of the stages.
func (r *Core) takeResults() error {
	if r.in.installed {
		if err := r.installed(); err != nil {
			return err
		}
	}
	if r.in.copied != nil {
		r.copied(r.in.copied)
	}
	if len(r.in.appended) > 0 {
		r.appends.takeBack(r.in.appended, r.in.took, r.c.Now())
		r.slowDisk.appendMoved = r.now
	}
	for _, a := range r.in.appended {
		if err := r.c.Node.Appended(a); err != nil {
			return err
		}
	}
	if r.appends.changing == 0 {
		for _, a := range r.waiting {
			r.stages.Apply(a)
		}
		r.waiting = nil
	}
	for _, f := range r.in.applied {
		r.applying--
		r.slowDisk.applyMoved = r.now
		if err := r.finish(f.task, f.outcome); err != nil {
			return err
		}
	}
	return nil
}

// stepMessages gives the messages of other members to raft.
func (r *Core) stepMessages() error {
	node := r.c.Node
	var taken int64 // bytes of entries that are in no append task yet
	for _, m := range r.in.messages {
		if m.GetType() == raftpb.MsgApp {
			if r.overloaded(taken) {
				continue
			}
			taken += raft.Cost(m.GetEntries())
		}
		if m.GetType() == raftpb.MsgSnap {
			r.offered = append(r.offered, m.GetSnapshot().GetMetadata())
		}
		if m.GetType() == raftpb.MsgProp {
			r.relay(m)
			continue
		}
		r.tenure.hear(m, r.now)
		r.noteNeeded(m)
		if err := node.Step(m); err != nil {
			return err
		}
	}
	clear(r.in.messages)
	return nil
}

// tick advances the clock by one, and answers the requests that have timed out.
func (r *Core) tick() error {
	r.now++
	r.offerAt = true
	r.c.Node.Tick()
	r.ticks.Store(r.now)
	r.reportCommits()
	r.expireOrphans()
	r.reads.tick(r.now)
	r.expire(r.in.elapsed, r.timedOut)
	if err := r.upkeep(); err != nil {
		return err
	}
	r.c.OnAnswered()
	return nil
}

// Finish writes the parked commit index unless the member has failed, closes the log, and
// answers all waiting callers with errs.Stopped. All tasks must have come back. Unless failed is set,
// Finish returns the error of a task that has failed since the last turn.
func (r *Core) Finish(failed bool) error {
	var err error
	if !failed {
		if err = cmp.Or(r.applyFailed, r.inbox.failure()); err == nil {
			err = r.writeParked()
		}
	}
	if cerr := r.c.Log.Close(); err == nil && !failed {
		err = cerr
	}
	proposals, readers := r.inbox.close(errs.Stopped)
	r.calls.fail(errs.Stopped) // held proposals are among the calls
	r.reads.fail(errs.Stopped)
	for _, p := range proposals {
		r.calls.abort(p.caller, errs.Stopped)
	}
	for _, rd := range readers {
		rd.caller.Done(nil, errs.Stopped)
	}
	r.c.OnAnswered()
	return err
}
