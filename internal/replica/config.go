package replica

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/internal/raft"
	"etcd.alt/internal/wal"
)

// Config has the parts of a Core. All fields must be set, except where noted.
type Config struct {
	Node  *raft.Node
	Log   *wal.Log
	State State
	// OnAnswered is called after callers have been answered, on the goroutine of the loop, of
	// the apply stage or of Tick. Use it to flush buffered replies.
	OnAnswered func()
	// Now returns the time since some fixed moment.
	Now func() time.Duration
	// Send sends messages to other members. It may keep them, and must not block. It may be nil if the cluster
	// will always have one member.
	Send func(messages []*raftpb.Message)
	// FirstRead seeds the read barrier IDs: the first one is FirstRead+1. The IDs must be unique
	// among all members and all their starts. Otherwise a late answer could be taken for the
	// answer to another barrier.
	FirstRead uint64
	// Connected, if set, reports whether this member is connected to the member id. Proposals for a leader wait
	// for the connection, up to half of RequestTicks, because messages sent before it exists may be lost.
	// Connected is called on the loop's goroutine and must not block.
	Connected func(id uint64) bool
	// OnConfChange, if set, is called when the configuration has changed, on the loop's goroutine and after the
	// new one was published. It must not block.
	OnConfChange func()
	// OnBecomeLeader, if set, is called when this member leads and is about to apply the first entry of its
	// term. If it is the only member, the call may come later. It may run on the goroutine of a stage, and must
	// not block.
	OnBecomeLeader func(term uint64)
	// OnLeaderAppend, if set, is called with the new entries of this member's log while it leads, before any member gets
	// them. It is called on the loop's goroutine. It must not block, or change the entries.
	OnLeaderAppend func(entries []*raftpb.Entry)
	// Retained, if set, returns the last entry that may be deleted from the log on disk. Entries that the state
	// needs are kept regardless. Retained is called on the loop's goroutine and must not block.
	Retained func() uint64
	// StateBytes, if set, returns about how large a snapshot would be. A leader with a larger state keeps more entries for
	// a member that lags or is away. StateBytes is called on the loop's goroutine and must not block.
	StateBytes func() int64
	// ShortOfMemory, if set, reports whether the process has little memory left, and how many bytes it may use in all. The member
	// then keeps fewer entries for other members. ShortOfMemory is called on the loop's goroutine and must not block.
	ShortOfMemory func() (usable int64, short bool)
	// FreeMemory, if set, returns the bytes that the process may take in addition. With few of them, a follower accepts entries only
	// as fast as it applies them. FreeMemory is called on any goroutine and must not block.
	FreeMemory func() int64
	// MayBlock, if set, reports whether applying a request may wait for the disk, or take a time that grows with the size of the
	// state. The apply stage applies such a request, and each large task, so that the loop keeps sending heartbeats. MayBlock is
	// called on the loop's goroutine, while neither State.Apply nor State.Install runs. It must not block. wanted is as for State.Apply.
	MayBlock func(request []byte, wanted func(id uint64) bool) bool
	// RunningRead, if set, returns a number that identifies the read for which State.Apply waits, or 0 if there is none. It is
	// called on the loop's goroutine, while the apply stage has a task. It must not block.
	RunningRead func() uint64
	// Rest, if set, is called after each millisecond of sweeping. It must not block, and must arrange that resume is
	// called later, on any goroutine. Until then the loop does not sweep. Without rests the loop never sleeps
	// during a sweep, and Go's scheduler polls the network only every 10 ms if its other processors are busy, too.
	Rest func(resume func())
	// SlowAppend is how long an append may take before a leader transfers its leadership. It does the same if
	// an apply task waits for the disk for RequestTicks. 0 disables both.
	SlowAppend time.Duration
	// LongPause is how long the loop must not have run before its connections and its leader are in doubt; see pause.go. It
	// must be longer than a tick. 0 disables that.
	LongPause time.Duration
	// RequestTicks is the timeout of a proposal or a read. RetryTicks is the timeout of one
	// round of read barriers.
	RequestTicks, RetryTicks int64
	Logger                   *zap.Logger // may be nil
}

// State is the replicated state, as the replica uses it.
type State interface {
	// Apply applies committed entries, in order, as one batch, and publishes the state after
	// them. wanted reports whether a caller waits for an entry. For each such entry Apply calls
	// done, once, after the publication.
	//
	// It returns its decision for each configuration change among the entries, and the configuration after them.
	// An error means that this member cannot continue. Apply must not keep the entries, but may alias their
	// data.
	Apply(entries []*raftpb.Entry, wanted func(id uint64) bool, done func(id uint64, result any, err error)) (changes []*raftpb.ConfChange, conf *raftpb.ConfState, err error)
	// Durable returns an entry up to which all effects survive a power cut. The loop calls it, so it must not wait for the disk.
	Durable() uint64
	// Busy reports whether Apply may have to wait for the disk now. It is also called while Apply runs.
	Busy() bool
	// Flush begins to make the applied entries durable; Durable advances when that is done. It
	// is called when Apply is not running and State is not Busy, and does not block then. An
	// error means that this member cannot continue.
	Flush() error
	// Sweep does about a millisecond of background work, and reports whether there is more. It
	// never runs at the same time as Apply, and may wait for the disk if State is Busy. An error
	// means that this member cannot continue.
	Sweep() (more bool, err error)
	// Checkpoint makes a copy of the state on disk for a follower that has fallen behind, and returns the
	// position of the last entry in it. It runs on a goroutine of its own, concurrently with the other
	// methods, and may take a long time.
	Checkpoint() (*raftpb.SnapshotMetadata, error)
	// Discard deletes the copy that was made at index. It does not wait for the disk.
	Discard(index uint64)
	// Install replaces the state by the one that came with a snapshot, on disk and for all
	// readers, completely or not at all. Only Checkpoint, Discard and Drop may run at the same
	// time. An error means that this member cannot continue.
	Install(*raftpb.SnapshotMetadata) error
	// Drop deletes the state of a snapshot that raft does not want, if there is one. It does not wait for the disk.
	Drop(*raftpb.SnapshotMetadata)
}

// Stages runs tasks of a Core on other goroutines. It calls WriteLog or ApplyEntries, one call
// of each at a time and in the order of the tasks. The Core gets the results through its inbox.
// No method may block.
type Stages interface {
	// InPlace reports whether the Core may run tasks itself.
	InPlace() bool
	Append(tasks []*raft.Append)
	Apply(task *raft.Apply)
	// Prepare calls PrepareLog, which creates the next segment of the log.
	Prepare()
	// Checkpoint calls MakeCheckpoint, which copies the state.
	Checkpoint()
	// Install calls InstallSnapshot, which replaces the state.
	Install(task *raft.Append)
}
