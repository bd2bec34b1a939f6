package replica

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	"etcd.alt/internal/raft"
)

// Caller receives the answer to a request. Done is called exactly once, on any goroutine, and
// must not block: the loop and Tick may wait for it. result is the result that State.Apply passed to done. For a read barrier it
// is nil, and a nil error means that the published state may be read.
type Caller interface {
	Done(result any, err error)
}

// Bounds of the inbox. Requests beyond them are refused at once, so that a flood of requests cannot exhaust
// memory.
const (
	maxQueuedBytes     = raft.MaxEntryBytes
	maxQueuedProposals = 200_000
	maxQueuedReads     = 200_000
	// Messages from other members are dropped beyond these limits. Raft tolerates the loss, but a dropped
	// proposal times out. The byte limit fits the largest message and a few small ones.
	maxQueuedMessages     = 50_000
	maxQueuedMessageBytes = raft.LargestMessage + 1<<20
)

// errInboxFull is the error for a message without room in the inbox.
var errInboxFull = errors.New("replica: too many messages wait")

type proposal struct {
	id       uint64
	data     []byte
	caller   Caller
	change   bool         // data is a configuration change
	retried  bool         // a leader has rejected the change, so later proposals may have passed it
	allowed  func() error // returns an error if the change is not allowed now; may be nil
	term     uint64       // the term in which this member must lead to propose it; 0 for any
	deadline int64        // see inbox.elapsed
}

// inbox has everything that waits for the loop. Any goroutine may add to it; the loop takes everything at once,
// except for proposals (see take).
type inbox struct {
	mu struct {
		sync.Mutex
		proposals []proposal
		bytes     int
		reads     []reader
		messages  []*raftpb.Message
		size      int      // of messages, in bytes
		lost      []uint64 // members that messages were lost to
		transfer  uint64   // the next leader; 0 for no transfer
		ticks     int64    // since the loop has last taken the inbox
		// elapsed counts all ticks, also those that the loop has missed. The deadlines of requests are on this clock.
		elapsed   int64
		appended  []*raft.Append
		took      time.Duration // duration of the last sync for appended
		applied   []finished
		installed bool // the snapshot is installed
		copied    *copied
		sent      []snapshotSent
		removedBy []uint64 // members that say this one was removed; it only grows
		broken    error    // the error of a failed stage
		err       error    // why nothing more is accepted
	}
	wake chan struct{} // of capacity 1: the inbox has something new
	// unannounced is set when a proposal, a read or a message is queued, and cleared by announce.
	unannounced atomic.Bool
}

// finished is an apply task and its result.
type finished struct {
	task    *raft.Apply
	outcome outcome
}

func newInbox() *inbox { return &inbox{wake: make(chan struct{}, 1)} }

// kick wakes the loop if it sleeps.
func (b *inbox) kick() {
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

// announce wakes the loop if a proposal, a read or a message was queued since the last call.
func (b *inbox) announce() {
	if b.unannounced.Load() && b.unannounced.Swap(false) {
		b.kick()
	}
}

// propose queues p with a timeout of patience ticks.
func (b *inbox) propose(p proposal, patience int64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.err != nil {
		return b.mu.err
	}
	if len(b.mu.proposals) >= maxQueuedProposals || b.mu.bytes+len(p.data) > maxQueuedBytes {
		return errs.TooManyRequests
	}
	p.deadline = b.mu.elapsed + patience
	b.mu.proposals = append(b.mu.proposals, p)
	b.mu.bytes += len(p.data)
	b.unannounced.Store(true)
	return nil
}

// proposals returns the number of queued proposals.
func (b *inbox) proposals() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.mu.proposals)
}

// read queues a reader with a timeout of patience ticks.
func (b *inbox) read(c Caller, patience int64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.err != nil {
		return b.mu.err
	}
	if len(b.mu.reads) >= maxQueuedReads {
		return errs.TooManyRequests
	}
	b.mu.reads = append(b.mu.reads, reader{caller: c, deadline: b.mu.elapsed + patience})
	b.unannounced.Store(true)
	return nil
}

// receive queues a message of another member, unless the queued messages exceed backlog bytes.
func (b *inbox) receive(m *raftpb.Message, backlog int64) error {
	size := proto.Size(m)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.err != nil {
		return b.mu.err
	}
	if len(b.mu.messages) >= maxQueuedMessages || b.mu.size+size > maxQueuedMessageBytes || int64(b.mu.size) > backlog {
		return errInboxFull
	}
	b.mu.messages = append(b.mu.messages, m)
	b.mu.size += size
	b.unannounced.Store(true)
	return nil
}

// unreachable notes that messages to a member were lost.
func (b *inbox) unreachable(id uint64) {
	b.mu.Lock()
	if !slices.Contains(b.mu.lost, id) {
		b.mu.lost = append(b.mu.lost, id)
	}
	b.mu.Unlock()
	b.kick()
}

// transfer requests a transfer of leadership. The last request counts.
func (b *inbox) transfer(to uint64) {
	b.mu.Lock()
	b.mu.transfer = to
	b.mu.Unlock()
	b.kick()
}

// reportRemoved records that, according to another member, this one was removed.
func (b *inbox) reportRemoved(by uint64) {
	b.mu.Lock()
	if !slices.Contains(b.mu.removedBy, by) {
		b.mu.removedBy = append(b.mu.removedBy, by)
	}
	b.mu.Unlock()
}

// tick records that time has passed. It returns the number of all ticks, and of the earlier ones that still wait for the loop.
func (b *inbox) tick() (elapsed, missed int64) {
	b.mu.Lock()
	missed = b.mu.ticks
	b.mu.ticks++
	b.mu.elapsed++
	elapsed = b.mu.elapsed
	b.mu.Unlock()
	b.kick()
	return elapsed, missed
}

// putAppended queues written tasks and the duration of their sync, or the error that ends the
// member.
func (b *inbox) putAppended(tasks []*raft.Append, took time.Duration, err error) {
	b.mu.Lock()
	if err != nil {
		b.mu.broken = err
	} else {
		b.mu.appended = append(b.mu.appended, tasks...)
		b.mu.took = took
	}
	b.mu.Unlock()
	b.kick()
}

func (b *inbox) putApplied(f finished) {
	b.mu.Lock()
	b.mu.applied = append(b.mu.applied, f)
	b.mu.Unlock()
	b.kick()
}

// snapshotSent is the result of a MsgSnap.
type snapshotSent struct {
	to uint64
	ok bool
}

func (b *inbox) putSent(s snapshotSent) {
	b.mu.Lock()
	b.mu.sent = append(b.mu.sent, s)
	b.mu.Unlock()
	b.kick()
}

// copied is the result of a copy of the state.
type copied struct {
	meta *raftpb.SnapshotMetadata
	err  error
}

func (b *inbox) putCopied(c *copied) {
	b.mu.Lock()
	b.mu.copied = c
	b.mu.Unlock()
	b.kick()
}

// putInstalled reports that the snapshot is installed, or the error that ends the member.
func (b *inbox) putInstalled(err error) {
	b.mu.Lock()
	b.mu.installed, b.mu.broken = err == nil, cmp.Or(b.mu.broken, err)
	b.mu.Unlock()
	b.kick()
}

// failure returns the error of a failed append or install, or nil.
func (b *inbox) failure() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.broken
}

// batch is everything that the loop has taken from the inbox.
type batch struct {
	proposals []proposal
	reads     []reader
	messages  []*raftpb.Message
	lost      []uint64
	transfer  uint64
	// ticked counts several ticks as one. Otherwise a loop that had stalled would conclude that all other members were silent.
	ticked    bool
	elapsed   int64
	appended  []*raft.Append
	took      time.Duration
	applied   []finished
	installed bool
	copied    *copied
	sent      []snapshotSent
	removedBy []uint64
	broken    error
}

func (b *batch) empty() bool {
	return b.broken == nil && b.transfer == 0 && !b.installed && !b.ticked && b.copied == nil &&
		len(b.sent)+len(b.proposals)+len(b.reads)+len(b.messages)+len(b.lost)+len(b.appended)+len(b.applied) == 0
}

// maxBatchBytes bounds the entries that are proposed, and so written and synced, at once. A larger proposal is a
// batch of its own.
const maxBatchBytes = 4 << 20

// take moves the contents of the inbox into the given batch, and reuses the batch's slices. Proposals are
// moved only if the proposals argument is true, and only about maxBatchBytes of them.
func (b *inbox) take(in *batch, proposals bool) {
	clear(in.proposals)
	clear(in.reads)
	clear(in.messages)
	clear(in.appended)
	clear(in.applied)
	b.mu.Lock()
	defer b.mu.Unlock()
	in.proposals = in.proposals[:0]
	if proposals && len(b.mu.proposals) > 0 {
		if b.mu.bytes <= maxBatchBytes {
			in.proposals, b.mu.proposals = b.mu.proposals, in.proposals
			b.mu.bytes = 0
		} else {
			b.takeSome(in)
		}
	}
	in.reads, b.mu.reads = b.mu.reads, in.reads[:0]
	in.messages, b.mu.messages = b.mu.messages, in.messages[:0]
	b.mu.size = 0
	in.lost, b.mu.lost = b.mu.lost, in.lost[:0]
	in.transfer, b.mu.transfer = b.mu.transfer, 0
	in.appended, b.mu.appended = b.mu.appended, in.appended[:0]
	in.applied, b.mu.applied = b.mu.applied, in.applied[:0]
	in.sent, b.mu.sent = b.mu.sent, in.sent[:0]
	in.installed, b.mu.installed = b.mu.installed, false
	in.copied, b.mu.copied = b.mu.copied, nil
	in.ticked, in.elapsed, b.mu.ticks = b.mu.ticks > 0, b.mu.elapsed, 0
	in.took, in.removedBy, in.broken = b.mu.took, b.mu.removedBy, b.mu.broken
}

// takeSome moves about maxBatchBytes of proposals, at least one.
func (b *inbox) takeSome(in *batch) {
	size, n := 0, 0
	for n < len(b.mu.proposals) && (n == 0 || size+len(b.mu.proposals[n].data) <= maxBatchBytes) {
		size += len(b.mu.proposals[n].data)
		n++
	}
	in.proposals = append(in.proposals, b.mu.proposals[:n]...)
	rest := copy(b.mu.proposals, b.mu.proposals[n:])
	clear(b.mu.proposals[rest:])
	b.mu.proposals = b.mu.proposals[:rest]
	b.mu.bytes -= size
}

// expired removes and returns the proposals that have timed out.
func (b *inbox) expired(elapsed int64) (late []proposal) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := 0
	for ; n < len(b.mu.proposals) && b.mu.proposals[n].deadline <= elapsed; n++ {
		b.mu.bytes -= len(b.mu.proposals[n].data)
	}
	if n == 0 {
		return nil
	}
	late = slices.Clone(b.mu.proposals[:n])
	b.mu.proposals = slices.Delete(b.mu.proposals, 0, n)
	return late
}

// expiredReads removes and returns the readers that have timed out.
func (b *inbox) expiredReads(elapsed int64) []reader {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := countLate(b.mu.reads, elapsed)
	late := slices.Clone(b.mu.reads[:n])
	b.mu.reads = slices.Delete(b.mu.reads, 0, n)
	return late
}

// close refuses all further requests with err and returns the waiting ones.
func (b *inbox) close(err error) (proposals []proposal, reads []reader) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.err = err
	proposals, reads = b.mu.proposals, b.mu.reads
	b.mu.proposals, b.mu.reads, b.mu.bytes = nil, nil, 0
	return proposals, reads
}
