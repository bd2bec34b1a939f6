package sim

import (
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/member"
	"etcd.alt/internal/raft"
	"etcd.alt/internal/replica"
	"etcd.alt/test/sim/disk"
)

// Outcome is the result of a Run.
type Outcome struct {
	Steps, Crashes, Entries, Acknowledged, Reads, FailedSyncs int
	// Trace is a hash of the traced steps and answers. The same seed gives the same hash.
	Trace uint64
}

// Run runs one member with random steps, and returns the first error. It writes the trace as
// text to trace, which may be nil.
func Run(seed uint64, steps int, trace io.Writer) (Outcome, error) {
	r := &run{
		rng:   rand.New(rand.NewPCG(seed, 0x5eed)),
		disk:  disk.New(),
		model: NewModel(),
		trace: trace,
	}
	r.load = workload{r.rng, sizesOf(seed, 16<<10)}
	hash := fnv.New64a()
	r.hash = hash
	err := r.all(steps)
	r.out.Entries = int(r.model.Index)
	r.out.Trace = hash.Sum64()
	if err != nil {
		return r.out, fmt.Errorf("seed %d, step %d: %w", seed, r.out.Steps, err)
	}
	return r.out, nil
}

type run struct {
	rng   *rand.Rand
	load  workload
	disk  *disk.FS
	model *Model
	trace io.Writer
	hash  io.Writer
	out   Outcome

	*rooms
	core   *replica.Core
	tables tables
	dead   bool // the member has stopped by itself and awaits a restart

	now          time.Duration
	handed       []*raft.Append
	entries      []*raft.Apply
	nextID       uint64
	acknowledged int64 // the newest revision in any answer
	open         int   // requests without an answer
	failSyncs    bool
	err          error // found within a callback
}

func (r *run) say(format string, args ...any) {
	fmt.Fprintf(r.hash, format+"\n", args...)
	if r.trace != nil {
		fmt.Fprintf(r.trace, "%5d  %s\n", r.out.Steps, fmt.Sprintf(format, args...))
	}
}

func (r *run) all(steps int) error {
	if err := r.start(); err != nil {
		return err
	}
	for r.out.Steps < steps {
		r.out.Steps++
		if err := r.step(); err != nil {
			return err
		}
		if r.err != nil {
			return r.err
		}
	}
	if err := r.crash(disk.LoseAll{}); err != nil {
		return err
	}
	return r.stop()
}

// start starts the member with the present contents of its disk, lets it replay the log, and
// checks its state.
func (r *run) start() error {
	self := member.Member{ID: 7, PeerURLs: []string{"http://127.0.0.1:2380"}, Name: "sim"}
	var err error
	r.rooms, err = opening{
		fs: r.disk, begin: datadir.NewCluster(self.ID, []member.Member{self}), sizes: r.load.sizes,
		fatal: r.storeFailed,
	}.open()
	if err != nil {
		return err
	}
	r.handed, r.entries, r.dead = nil, nil, false
	r.core = replica.NewCore(replica.Config{
		Node: r.node, Log: r.data.Log, State: (*runState)(r),
		OnAnswered:   func() {},
		Now:          func() time.Duration { return r.now },
		RequestTicks: 70, RetryTicks: 5,
	}, (*stages)(r))
	r.say("start: durable %d, log %d", r.data.Applied.Index, r.last())
	for i := 0; ; i++ {
		// The commit index on disk may be older than acknowledged writes, so a read must wait for the replay.
		if err := r.read(); err != nil {
			return err
		}
		if err := r.turn(); err != nil {
			return err
		}
		r.finishStages()
		select {
		case <-r.core.Serving():
			return r.verify()
		default:
		}
		if i > 100 {
			return errors.New("the member does not come to serve")
		}
	}
}

// storeFailed is called when the storage engine has failed. Only a failed sync may cause that.
func (r *run) storeFailed(err error) {
	if !r.failSyncs {
		r.err = err
	}
}

// verify compares the whole content of the member with the model, at a sample of revisions.
func (r *run) verify() error {
	view := r.machine.View()
	if view.Keys.Revision < r.acknowledged {
		return fmt.Errorf("revision %d was acknowledged and the member is at %d", r.acknowledged, view.Keys.Revision)
	}
	return verify(view, r.model)
}

// step does a random step.
func (r *run) step() error {
	switch n := r.rng.IntN(100); {
	case n < 2:
		if r.dead && r.rng.IntN(2) == 0 {
			return r.restart("the process ends", r.disk.KillImage())
		}
		return r.crash(disk.Random(r.rng.Uint64()))
	case r.dead:
		return nil
	case n < 35:
		return r.propose()
	case n < 45:
		return r.read()
	case n < 70:
		return r.turn()
	case n < 80:
		r.finishAppends()
	case n < 88:
		r.finishApplies()
	case n < 96:
		r.core.Tick()
	case n < 98:
		r.say("flush")
		if err := (*runState)(r).Flush(); err != nil {
			return r.died(err)
		}
	default:
		if r.rng.IntN(10) == 0 {
			files := []string{logFiles, logFiles, ".seg", ".sst", "MANIFEST"}[r.rng.IntN(5)]
			r.say("syncs of files *%s* fail from now on", files)
			r.failSyncs = true
			r.disk.Inject(failFiles(disk.OpSync, files, errInputOutput))
		}
	}
	return nil
}

// turn runs a turn of the Core. Only a failed sync may stop the member.
func (r *run) turn() error {
	if err := r.core.Turn(); err != nil {
		return r.died(err)
	}
	return r.err
}

func (r *run) died(err error) error {
	if !r.failSyncs {
		return fmt.Errorf("the member has stopped: %w", err)
	}
	r.say("the member has stopped")
	if r.trace != nil { // err may name a file of the storage engine, and file numbers are nondeterministic
		fmt.Fprintf(r.trace, "%5d  because: %v\n", r.out.Steps, err)
	}
	r.dead = true
	r.out.FailedSyncs++
	return nil
}

// crash cuts the power and starts the member again with the remaining data.
func (r *run) crash(how disk.Crash) error {
	r.out.Crashes++
	return r.restart("power cut", r.disk.CrashImage(how))
}

// restart ends the member at once, and starts it again on image.
func (r *run) restart(why string, image *disk.FS) error {
	r.say("%s: entry %d, revision %d, %d appends and %d applies under way", why, r.model.Index, r.model.Revision, len(r.handed), len(r.entries))
	// Work that still runs on the old disk has no effect any more.
	r.handed, r.entries = nil, nil
	r.disk.Inject(nil)
	applied := r.model.Index
	if err := r.stop(); err != nil {
		return err
	}
	if r.model.Index != applied {
		return errors.New("something was applied after the end")
	}
	r.disk, r.failSyncs = image, false
	return r.start()
}

// stop ends the member, checks that every caller was answered, and closes the files.
func (r *run) stop() error {
	if err := r.core.Finish(r.dead || r.failSyncs); err != nil && !r.failSyncs {
		return err
	}
	if r.open != 0 {
		return fmt.Errorf("%d callers were never told", r.open)
	}
	if err := r.close(); err != nil && !r.failSyncs {
		return err
	}
	return nil
}

// propose proposes a request.
func (r *run) propose() error {
	r.nextID++
	data, err := r.load.request(r.nextID, r.model.Revision)
	if err != nil {
		return err
	}
	r.say("propose %d: %.2000x", r.nextID, data)
	r.open++
	return r.core.Propose(r.nextID, data, &write{r, r.nextID, false})
}

// write is the replica.Caller of a request.
type write struct {
	*run
	id   uint64
	told bool
}

// Done implements replica.Caller.
func (w *write) Done(result any, err error) {
	w.once(&w.told)
	if err != nil {
		w.say("request %d: %v", w.id, err)
		return
	}
	res := result.(*machine.Result)
	w.out.Acknowledged++
	w.acknowledged = max(w.acknowledged, res.Revision)
	w.say("request %d: revision %d", w.id, res.Revision)
}

// read requests a read barrier. If the member permits reads without one, it checks that state, too.
func (r *run) read() error {
	if now := r.machine.View().Keys.Revision; r.core.CanReadLocally() && now < r.acknowledged {
		return fmt.Errorf("a read sees revision %d without a barrier, after revision %d was acknowledged", now, r.acknowledged)
	}
	r.open++
	return r.core.Read(&query{r, r.acknowledged, false})
}

// query is the replica.Caller of a read barrier. It must see everything that was acknowledged
// when it was requested.
type query struct {
	*run
	atLeast int64
	told    bool
}

// once records that a caller was answered. A second answer fails the run.
func (r *run) once(told *bool) {
	if *told {
		r.err = errors.New("a caller was told twice")
	}
	*told = true
	r.open--
}

// Done implements replica.Caller.
func (q *query) Done(_ any, err error) {
	q.once(&q.told)
	if err != nil {
		if !errors.Is(err, errs.Stopped) && !errors.Is(err, errs.Timeout) {
			q.err = err
		}
		return
	}
	q.out.Reads++
	view := q.machine.View().Keys
	if view.Revision < q.atLeast {
		q.err = fmt.Errorf("a read sees revision %d, after revision %d was acknowledged", view.Revision, q.atLeast)
		return
	}
	if err := verifyAt(view, q.model, view.Revision); err != nil {
		q.err = fmt.Errorf("a read: %w", err)
	}
	if err := errors.Join(verifyHash(view, q.model, view.Revision), verifyCompactionHash(view, q.model)); err != nil {
		q.err = fmt.Errorf("a read: %w", err)
	}
	q.say("read at revision %d", view.Revision)
}

// finishAppends runs some of the waiting appends.
func (r *run) finishAppends() {
	if len(r.handed) == 0 {
		return
	}
	n := 1 + r.rng.IntN(len(r.handed))
	tasks := r.handed[:n:n]
	r.handed = r.handed[n:]
	r.say("write %d appends", n)
	r.core.WriteLog(tasks)
}

// finishApplies runs the oldest waiting apply task, if there is one.
func (r *run) finishApplies() {
	if len(r.entries) == 0 {
		return
	}
	task := r.entries[0]
	r.entries = r.entries[1:]
	r.say("apply up to %d", task.Index())
	r.core.ApplyEntries(task)
}

func (r *run) finishStages() {
	for len(r.handed) > 0 {
		r.finishAppends()
	}
	for len(r.entries) > 0 {
		r.finishApplies()
	}
}

// stages implements replica.Stages for a run. Tasks run in a later step, or never.
type stages run

// InPlace implements replica.Stages.
func (s *stages) InPlace() bool { return s.rng.IntN(2) == 0 }

// Append implements replica.Stages.
func (s *stages) Append(tasks []*raft.Append) { s.handed = append(s.handed, tasks...) }

// Apply implements replica.Stages.
func (s *stages) Apply(task *raft.Apply) { s.entries = append(s.entries, task) }

// Prepare implements replica.Stages.
func (s *stages) Prepare() { s.core.PrepareLog() }

// Checkpoint implements replica.Stages. A single member needs none.
func (s *stages) Checkpoint() { s.err = errors.New("a member alone makes a copy of its state") }

// Install implements replica.Stages.
func (s *stages) Install(*raft.Append) { s.err = errors.New("a member alone installs a snapshot") }

// runState implements replica.State for a run: the state machine with checks.
type runState run

// Apply implements replica.State.
func (s *runState) Apply(entries []*raftpb.Entry, wanted func(uint64) bool, done func(uint64, any, error)) ([]*raftpb.ConfChange, *raftpb.ConfState, error) {
	if err := s.model.Apply(entries); err != nil {
		return nil, nil, err
	}
	return s.state.Apply(entries, wanted, done)
}

// Durable implements replica.State.
func (s *runState) Durable() uint64 { return s.machine.Durable() }

// Busy implements replica.State.
func (s *runState) Busy() bool { return s.rng.IntN(4) == 0 }

// Flush implements replica.State. It waits for the flush, because a background flush would end
// at a nondeterministic time.
func (s *runState) Flush() error { return s.tables.flush(s.data.Store(), !s.failSyncs) }

// Sweep implements replica.State.
func (s *runState) Sweep() (bool, error) { return s.machine.Sweep() }

// Checkpoint implements replica.State.
func (s *runState) Checkpoint() (*raftpb.SnapshotMetadata, error) { return s.rooms.state.Checkpoint() }

// Discard implements replica.State.
func (s *runState) Discard(index uint64) { s.rooms.state.Discard(index) }

// Install implements replica.State.
func (s *runState) Install(m *raftpb.SnapshotMetadata) error { return s.rooms.state.Install(m) }

// Drop implements replica.State.
func (s *runState) Drop(m *raftpb.SnapshotMetadata) { s.rooms.state.Drop(m) }
