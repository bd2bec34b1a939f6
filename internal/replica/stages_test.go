package replica

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/raft"
	"etcd.alt/internal/wal"
)

// stepped is a Core of member 1 with a leader 2. Its stages run only when the test runs them.
type stepped struct {
	State           // methods that the tests do not reach
	t               *testing.T
	core            *Core
	fs              *vfs.MemFS
	waiting         []func() // tasks of the stages
	durable         uint64
	busy            bool
	sweeps, flushes int
	garbage         int      // the number of sweeps until none is left
	dropped         []uint64 // indexes of snapshots
	sent            []*raftpb.Message
	atInstall       *wal.Content // the synced log when the state was replaced
}

func newStepped(t *testing.T) *stepped {
	f := &stepped{t: t, fs: vfs.NewCrashableMem()}
	log, err := wal.Create(wal.Options{FS: f.fs, Dir: "log", ClusterID: 1, MemberID: 1, SegmentBytes: 16 << 10}, wal.Position{}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	node, err := raft.New(raft.Config{ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}}})
	require.NoError(t, err)
	f.core = NewCore(Config{
		Node: node, Log: log, State: (*steppedState)(f), OnAnswered: func() {}, Now: func() time.Duration { return 0 },
		Send: func(m []*raftpb.Message) { f.sent = append(f.sent, m...) }, RequestTicks: 50, RetryTicks: 5, FirstRead: 100,
	}, (*steppedStages)(f))
	return f
}

// receive gives the Core a message of the leader.
func (f *stepped) receive(m *raftpb.Message) {
	m.From, m.To, m.Term = proto.Uint64(2), proto.Uint64(1), proto.Uint64(1)
	require.NoError(f.t, f.core.Receive(m))
	require.NoError(f.t, f.core.Turn())
}

// commit gives the Core the next entry, with size bytes, as committed.
func (f *stepped) commit(index uint64, size int) {
	f.receive(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), Index: new(index - 1), LogTerm: new(min(index-1, 1)), Commit: new(index),
		Entries: []*raftpb.Entry{entryOf(1, index, make([]byte, size))},
	})
}

// write gives the Core the next entry, without a commit index.
func (f *stepped) write(index uint64) {
	f.receive(&raftpb.Message{Type: raftpb.MsgApp.Enum(), Index: new(index - 1), LogTerm: new(min(index-1, 1)), Entries: []*raftpb.Entry{entryOf(1, index, nil)}})
}

// snapshot gives the Core a snapshot that ends with entry 9.
func (f *stepped) snapshot() {
	f.receive(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: proto.Uint64(9), Term: proto.Uint64(1), ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}},
	}}})
}

// synced returns the log that a power cut would leave.
func (f *stepped) synced() *wal.Content {
	content, err := wal.Read(f.fs.CrashClone(vfs.CrashCloneCfg{}), "log")
	require.NoError(f.t, err)
	return content
}

// runStages runs the tasks of the stages until there are no more.
func (f *stepped) runStages() {
	for len(f.waiting) > 0 {
		task := f.waiting[0]
		f.waiting = f.waiting[1:]
		task()
		require.NoError(f.t, f.core.Turn())
	}
}

func (f *stepped) files() []string {
	names, err := f.fs.List("log")
	require.NoError(f.t, err)
	return names
}

type steppedStages stepped

func (s *steppedStages) later(task func())           { s.waiting = append(s.waiting, task) }
func (s *steppedStages) InPlace() bool               { return true }
func (s *steppedStages) Append(tasks []*raft.Append) { s.later(func() { s.core.WriteLog(tasks) }) }
func (s *steppedStages) Apply(task *raft.Apply)      { s.later(func() { s.core.ApplyEntries(task) }) }
func (s *steppedStages) Install(task *raft.Append)   { s.later(func() { s.core.InstallSnapshot(task) }) }
func (s *steppedStages) Prepare()                    {}
func (s *steppedStages) Checkpoint()                 {}

type steppedState stepped

func (s *steppedState) Apply([]*raftpb.Entry, func(uint64) bool, func(uint64, any, error)) ([]*raftpb.ConfChange, *raftpb.ConfState, error) {
	return nil, nil, nil
}
func (s *steppedState) Durable() uint64                 { return s.durable }
func (s *steppedState) Busy() bool                      { return s.busy }
func (s *steppedState) Sweep() (bool, error)            { s.sweeps++; return s.sweeps < s.garbage, nil }
func (s *steppedState) Flush() error                    { s.flushes++; return nil }
func (s *steppedState) Drop(m *raftpb.SnapshotMetadata) { s.dropped = append(s.dropped, m.GetIndex()) }

func (s *steppedState) Install(*raftpb.SnapshotMetadata) error {
	s.atInstall = (*stepped)(s).synced()
	return nil
}

// The deletion of a segment can take longer than a heartbeat may wait.
func TestUpkeep_LeavesOldSegmentsToTheAppendStage(t *testing.T) {
	f := newStepped(t)
	for index := uint64(1); index <= 10; index++ {
		f.commit(index, 10<<10)
		f.runStages()
	}
	before := f.files()
	f.durable = 10
	f.core.Tick()
	require.NoError(t, f.core.Turn())
	require.ElementsMatch(t, before, f.files())
	f.runStages()
	require.Less(t, len(f.files()), len(before))
}

// The leader has got no answer, and sends the snapshot again while it is installed. The second state must not stay
// on the disk: a member keeps only two of them, and then refuses all snapshots.
func TestInstall_DropsASnapshotThatCameAgain(t *testing.T) {
	f := newStepped(t)
	f.snapshot()
	f.snapshot()
	require.Empty(t, f.dropped, "the install may not have taken its state yet")
	f.runStages()
	require.Equal(t, []uint64{9}, f.dropped)
}

func TestInstall_SyncsItsRecordBeforeAndTheTermAfter(t *testing.T) {
	f := newStepped(t)
	f.snapshot()
	f.runStages()
	require.NotNil(t, f.atInstall.Installing)
	require.EqualValues(t, 1, f.synced().HardState.GetTerm())
}

func TestInstall_WaitsForBothStages(t *testing.T) {
	for name, occupy := range map[string]func(*stepped){
		"append": func(f *stepped) { f.core.appends.lastSync = 2 * slowSync },
		"apply":  func(f *stepped) { f.busy = true },
	} {
		f := newStepped(t)
		occupy(f)
		f.commit(1, 1)
		f.snapshot()
		require.Len(t, f.waiting, 1, name)
		f.runStages()
		require.EqualValues(t, 9, f.core.Status().Applied, name)
	}
}

func TestApplyStage_IsNotOvertakenByTheLoop(t *testing.T) {
	f := newStepped(t)
	f.busy = true
	f.commit(1, 1)
	f.busy = false
	f.commit(2, 1)
	require.Zero(t, f.core.Status().Applied)
	f.runStages()
	require.EqualValues(t, 2, f.core.Status().Applied)
}

func TestApplyStage_SweepsAndFlushesWhileItIsNeverIdle(t *testing.T) {
	f := newStepped(t)
	f.core.c.MayBlock = func([]byte, func(uint64) bool) bool { return true }
	f.commit(1, unflushedBytes+1)
	f.runStages()
	f.commit(2, 1)
	f.core.applying++ // a task that stays in the queue
	f.core.Tick()
	require.NoError(t, f.core.Turn())
	f.sweeps = 0
	f.runStages()
	require.Positive(t, f.sweeps)
	require.Equal(t, 1, f.flushes)
}

func TestApplyStage_SweepsInProportionToItsTask(t *testing.T) {
	for _, tc := range []struct{ bytes, garbage, want int }{{1, 100, 1}, {10 * sliceBytes, 100, 10}, {10 * sliceBytes, 3, 3}} {
		f := newStepped(t)
		f.sweeps, f.garbage = 0, tc.garbage
		require.NoError(t, f.core.tendState([]*raftpb.Entry{{Data: make([]byte, tc.bytes)}}))
		require.Equal(t, tc.want, f.sweeps, "%+v", tc)
	}
}

// On a slow disk, the store is busy for most of the time. The garbage of the writes must not pile up meanwhile.
func TestApplyStage_SweepsABusyStoreInProportionToTheWrites(t *testing.T) {
	for _, tc := range []struct{ tasks, bytes, want int }{{1, 1, 0}, {1, 10 * sliceBytes, 10}, {40, sliceBytes / 4, 10}} {
		f := newStepped(t)
		f.busy, f.garbage = true, 100
		f.core.flushDue.Store(true)
		for range tc.tasks {
			require.NoError(t, f.core.tendState([]*raftpb.Entry{{Data: make([]byte, tc.bytes)}}))
		}
		require.NoError(t, f.core.Turn())
		require.Equal(t, tc.want, f.sweeps, "%+v", tc)
		require.Zero(t, f.flushes)
	}
}

func TestSweep_RestsAfterEachMillisecond(t *testing.T) {
	f := newStepped(t)
	f.core.c.Now = func() time.Duration { return time.Duration(f.sweeps) * sweepSpan / 2 }
	var resume func()
	f.core.c.Rest = func(r func()) { resume = r }
	f.sweeps, f.garbage = 0, 100
	for range 10 {
		require.NoError(t, f.core.Turn())
	}
	require.Equal(t, 2, f.sweeps)

	<-f.core.inbox.wake
	resume()
	require.Len(t, f.core.inbox.wake, 1, "the end of the rest wakes the loop")
	for range 10 {
		require.NoError(t, f.core.Turn())
	}
	require.Equal(t, 4, f.sweeps)
}

// A flush has only the applied entries. If the log is ahead, the others need a later flush, even if nothing more is appended.
func TestUpkeep_FlushesAfterABacklogIsApplied(t *testing.T) {
	f := newStepped(t)
	tick := func() {
		f.runStages()
		f.core.Tick()
		require.NoError(t, f.core.Turn())
	}
	f.commit(1, 1)
	f.receive(&raftpb.Message{Type: raftpb.MsgApp.Enum(), Index: proto.Uint64(1), LogTerm: proto.Uint64(1), Entries: []*raftpb.Entry{entryOf(1, 2, make([]byte, unflushedBytes+1))}})
	tick()
	f.flushes = 0
	f.receive(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Commit: proto.Uint64(2)})
	tick()
	require.EqualValues(t, 2, f.core.Status().Applied)
	require.Equal(t, 1, f.flushes)
	tick()
	require.Equal(t, 1, f.flushes)
}

// The apply stage may have applied and flushed entries that it has not reported to the loop yet.
func TestUpkeep_DoesNotFlushAStoreThatIsAhead(t *testing.T) {
	f := newStepped(t)
	f.commit(1, 1)
	f.runStages()
	f.durable = 2
	f.core.Tick()
	require.NoError(t, f.core.Turn())
	require.Zero(t, f.flushes)
}

func TestApplyStage_GetsLargeTasks(t *testing.T) {
	f := newStepped(t)
	f.core.c.MayBlock = func([]byte, func(uint64) bool) bool { return false }
	half := entryOf(1, 1, make([]byte, maxLoopBytes/2))
	require.False(t, f.core.mayBlock([]*raftpb.Entry{half, half}))
	require.True(t, f.core.mayBlock([]*raftpb.Entry{half, half, half}))
}
