package sim

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/auth"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/raft"
	"etcd.alt/internal/replica"
	"etcd.alt/internal/state"
	"etcd.alt/test/sim/disk"
	"etcd.alt/test/sim/policy"
)

// host is a machine with a disk, with or without a running member. All events of the member go through
// the methods in, now and after. These hold events back while the member is paused, and never deliver
// an event to a later life of the member.
type host struct {
	c     *Cluster
	id    uint64
	disk  *disk.FS
	begin func() (datadir.Beginning, error)

	known standing // the term and the vote that are known to be on the disk

	tables tables

	life uint64 // incremented at each start and each end
	up   bool
	gone bool // the member was removed
	// refusedByOthers means that another member has reported that this one was removed.
	refusedByOthers bool
	paused          int      // number of faults that pause it
	held            []func() // events that wait until it continues

	*rooms
	core   *replica.Core
	keeper *lease.Keeper
	woken  bool
	beat   time.Duration // the tick interval, which varies between hosts
	lag    time.Duration // subtracted from Now until a sync ends, to simulate its duration
	served bool
	attend attendance

	announced *auth.View // the newest announced auth state
	compared  struct {   // the last comparison with the model
		view  *auth.View
		state *policy.State
	}

	handed     []*raft.Append // queued for the append stage
	writing    []*raft.Append // running in the append stage
	entries    []*raft.Apply  // queued for the apply stage
	installing *raft.Append   // a snapshot to install
	dying      bool           // the power was cut during a snapshot install

	archive *hostArchive // nil without an archive

	far     int         // number of faults that give it slow connections
	slow    int         // number of faults that make its disk slow
	damaged string      // the present fault of its disk, which may end the member
	broken  bool        // the storage engine has failed; it never releases its locks
	reads   readFailure // the read failure to inject into the next start
}

// standing is a term and the vote in it.
type standing struct{ term, vote uint64 }

// now calls do in the member's current life, at once or, if the member is paused, when it resumes.
func (h *host) now(do func()) { h.in(h.life, do) }

// after calls do after d, if the member's life has not ended by then.
func (h *host) after(d time.Duration, do func()) {
	life := h.life
	h.c.clock.after(d, func() { h.in(life, do) })
}

func (h *host) in(life uint64, do func()) {
	switch {
	case h.life != life || !h.up:
	case h.paused > 0:
		h.held = append(h.held, func() { h.in(life, do) })
	default:
		do()
	}
}

// pause suspends the member. resume continues it, and runs the events that were held back.
func (h *host) pause() { h.paused++ }

func (h *host) resume() {
	if h.paused--; h.paused > 0 {
		return
	}
	held := h.held
	h.held = nil
	for _, do := range held {
		do()
	}
}

// start starts the member with the present contents of its disk.
func (h *host) start() {
	if h.up || h.gone {
		return
	}
	h.life++
	h.keeper = lease.NewKeeper(lease.Pace{Extension: time.Second})
	h.disk.Inject(h.reads.inject())
	rooms, err := opening{
		fs: h.disk, begin: h.begin, sizes: h.c.sizes, kept: h.c.kept(),
		fatal:    h.storeFailed,
		sync:     h.sync,
		hash:     h.hash,
		inbox:    h.c.drawInbox(),
		spare:    int64(h.life%3) << 12, // two starts of three insert most versions one at a time
		restarts: h.shortOfMemory(),
		users:    h.announce,
		applied:  h.takeApplied, installed: h.archiveInstalled,
		leased: func(changes []lease.Change) { h.keeper.Apply(changes, h.c.clock.now) },
	}.open()
	h.disk.Inject(nil)
	if err != nil {
		h.refused(err)
		return
	}
	h.reads = readFailure{}
	h.rooms, h.up, h.woken, h.served, h.lag = rooms, true, false, false, 0
	h.handed, h.writing, h.entries, h.installing, h.dying = nil, nil, nil, nil, false
	h.damaged, h.broken, h.held = "", false, nil
	h.c.say("host %d starts: the store has %d, the log %d to %d", h.id, h.data.Applied.Index, h.data.Recovered.Prev.Index+1, h.last())
	h.c.checkStart(h)
	h.core = replica.NewCore(replica.Config{
		Node: h.node, Log: h.data.Log, State: (*hostState)(h),
		OnAnswered:     func() {},
		Now:            func() time.Duration { return h.c.clock.now - h.lag },
		Send:           h.send,
		OnBecomeLeader: h.takesOver,
		Retained:       h.retained,
		StateBytes:     func() int64 { return h.machine.View().Keys.InUse },
		ShortOfMemory:  func() (int64, bool) { return 0, h.shortOfMemory() },
		FreeMemory:     h.freeMemory,
		FirstRead:      h.id<<48 | h.life<<32,
		RequestTicks:   requestTicks, RetryTicks: 5,
	}, (*hostStages)(h))
	h.beat = 95*time.Millisecond + time.Duration(h.c.rng.Int64N(int64(10*time.Millisecond)))
	h.after(time.Duration(h.c.rng.Int64N(int64(h.beat))), h.tick)
	h.after(h.flushPause(), h.flush)
	h.openArchive()
	h.attend = attendance{}
	h.tickHub()
	h.wake()
}

// shortOfMemory reports whether the member has no free memory, which is so after a third of its starts.
func (h *host) shortOfMemory() bool { return (h.id+h.life)%3 == 0 }

// freeMemory is replica.Config.FreeMemory.
func (h *host) freeMemory() int64 {
	if h.shortOfMemory() {
		return 0
	}
	return math.MaxInt64
}

// refused handles a failed start. If an injected read failure has struck, the member is started again a
// second later; otherwise the run fails.
func (h *host) refused(err error) {
	if !h.reads.struck {
		h.c.fail(fmt.Errorf("host %d: %w", h.id, err))
		return
	}
	h.reads = readFailure{}
	h.c.say("host %d does not start", h.id)
	h.c.because(err)
	h.disk = h.disk.KillImage() // the end of a process releases its locks
	h.c.clock.after(time.Second, h.start)
}

// storeFailed is called when the storage engine has failed. Only a fault of the disk may cause
// that.
func (h *host) storeFailed(err error) {
	h.broken = true
	if !h.dying && h.damaged == "" {
		h.c.fail(fmt.Errorf("host %d: %w", h.id, err))
	}
}

// tick advances the member's clock.
func (h *host) tick() {
	h.core.Tick()
	h.askWhetherRemoved()
	h.wake()
	h.lookAtLeases()
	h.after(h.beat, h.tick)
}

// wake schedules a turn of the loop.
func (h *host) wake() {
	if !h.woken {
		h.woken = true
		h.after(time.Duration(h.c.rng.Int64N(int64(50*time.Microsecond))), h.turn)
	}
}

// turn runs a turn of the loop.
func (h *host) turn() {
	h.woken = false
	if err := h.core.Turn(); err != nil {
		h.died(err)
		return
	}
	h.c.checkStatus(h)
	if h.served {
		return
	}
	select {
	case <-h.core.Serving():
		h.served = true
		h.c.say("host %d serves, at entry %d", h.id, h.machine.View().Applied)
	default:
	}
}

// died handles a member that has stopped by itself. A removed member leaves the cluster, and one without memory for a snapshot
// restarts. The only other valid cause is a disk fault; then the disk is repaired and the member started
// again.
func (h *host) died(err error) {
	if errors.Is(err, replica.ErrRemoved) && (h.refusedByOthers || h.machine.View().Members.IsRemoved(h.id)) {
		h.c.leave(h)
		return
	}
	if h.damaged == "" && errors.Is(err, state.ErrRestart) {
		h.c.say("host %d restarts to install a snapshot", h.id)
		h.c.out.Restarts++
		h.shutDown(true)
		h.c.clock.after(h.c.between(time.Millisecond, time.Second), h.start)
		return
	}
	if h.damaged == "" {
		h.c.fail(fmt.Errorf("host %d has stopped: %w", h.id, err))
		return
	}
	h.c.say("host %d has stopped", h.id)
	h.c.because(err)
	h.c.out.Stopped++
	h.kill()
	h.c.clock.after(h.c.between(500*time.Millisecond, 3*time.Second), h.startInDoubt)
}

// end ends the member's life by a power cut. The argument selects the unsynced data that survives.
func (h *host) end(how disk.Crash) {
	h.endOn(h.disk.CrashImage(how))
	h.crashArchive(true)
}

// kill ends the member's process. The machine keeps running, so unsynced writes remain
// readable.
func (h *host) kill() {
	h.endOn(h.disk.KillImage())
	h.crashArchive(false)
}

// endOn ends the member's life at once, and gives the host another disk.
func (h *host) endOn(image *disk.FS) {
	// Work that still runs on the old disk has no effect any more.
	h.disk.Inject(nil)
	h.up = false
	h.life++
	// Errors on the old disk do not matter, and no last flush is needed.
	_ = h.core.Finish(true)
	if !h.broken {
		_ = h.data.Store().Retire()
	}
	_ = h.close()
	h.disk, h.held, h.damaged = image, nil, ""
}

// tear writes pending appends to the log and makes their sync fail, so that a power cut may leave an
// incomplete batch. The member must be ended afterwards.
func (h *host) tear() {
	tasks := h.writing
	if len(tasks) == 0 {
		tasks = h.handed
	}
	if len(tasks) == 0 {
		return
	}
	h.disk.Inject(failLog(disk.OpSync, errors.New("the power is gone")))
	h.core.WriteLog(tasks)
	h.handed, h.writing = nil, nil
}

// stop shuts the member down gracefully: pending tasks are finished.
func (h *host) stop() {
	for _, tasks := range [][]*raft.Append{h.writing, h.handed} {
		if len(tasks) > 0 {
			h.core.WriteLog(tasks)
		}
	}
	for _, task := range h.entries {
		h.core.ApplyEntries(task)
	}
	if h.installing != nil {
		h.core.InstallSnapshot(h.installing)
	}
	h.shutDown(false)
}

// shutDown closes the member and its files. failed means that its loop has ended with an error.
func (h *host) shutDown(failed bool) {
	h.up = false
	h.life++
	h.tables++ // closing flushes
	if h.archive != nil {
		_ = h.archive.Write() // its disk may fail
		h.archive.Close()
	}
	finished := h.core.Finish(failed)
	if errors.Is(finished, state.ErrRestart) { // the next start finishes the install
		finished = nil
	}
	if err := errors.Join(finished, h.close()); err != nil {
		h.c.fail(fmt.Errorf("host %d: stop: %w", h.id, err))
	}
	h.held = nil
}

// flush makes the store flush from time to time.
func (h *host) flush() {
	if h.damaged == "" {
		h.c.note(noteFlush, h.id)
		if err := h.writeDown(); err != nil {
			h.c.fail(fmt.Errorf("host %d: flush: %w", h.id, err))
		}
	}
	h.after(h.flushPause(), h.flush)
}

// writeDown flushes the store. It does not compact on a damaged disk, because a failing compaction never returns.
func (h *host) writeDown() error { return h.tables.flush(h.data.Store(), h.damaged == "") }

func (h *host) flushPause() time.Duration { return h.c.between(3*time.Second, 25*time.Second) }

// send implements replica.Config.Send.
func (h *host) send(messages []*raftpb.Message) {
	for _, m := range messages {
		h.c.checkSend(h, m)
		h.c.network.send(h, m)
	}
}

// failLog returns a function that makes calls on the log's files fail.
func failLog(what disk.Op, err error) func(disk.Op, string) error {
	return failFiles(what, logFiles, err)
}

// failFiles returns a function that makes calls of one kind fail on files whose path contains part.
func failFiles(what disk.Op, part string, err error) func(disk.Op, string) error {
	return func(op disk.Op, path string) error {
		if op == what && strings.Contains(path, part) {
			return err
		}
		return nil
	}
}

// readFailure makes one disk read fail while a member starts.
type readFailure struct {
	after  int // which read fails, counting from 1; 0 for none
	struck bool
}

func (r *readFailure) inject() func(disk.Op, string) error {
	if r.after == 0 {
		return nil
	}
	return func(op disk.Op, _ string) error {
		if op != disk.OpRead || r.struck {
			return nil
		}
		if r.after--; r.after > 0 {
			return nil
		}
		r.struck = true
		return errInputOutput
	}
}
