package replica

import (
	"bytes"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/raft"
	"etcd.alt/internal/wal"
)

func entryOf(term, index uint64, data []byte) *raftpb.Entry {
	return &raftpb.Entry{Term: new(term), Index: new(index), Data: data}
}

// A read of the disk fails while an entry is applied. The tasks behind it wait in the queue of the
// stage already. If they were applied, the state on disk would lack the entry for ever.
func TestApplyStage_AppliesNothingAfterAFailure(t *testing.T) {
	state := &noting{fail: 1}
	applyTwoFailingTasks(t, state)
	require.Empty(t, state.did)
}

// applyTwoFailingTasks passes two tasks to the apply stage, and checks that both report an error.
func applyTwoFailingTasks(t *testing.T, state State) {
	core := &Core{c: Config{State: state, OnAnswered: func() {}, Now: func() time.Duration { return 0 }}, inbox: newInbox(), calls: newCalls()}
	for index := uint64(1); index <= 2; index++ {
		core.ApplyEntries(&raft.Apply{Entries: []*raftpb.Entry{entryOf(1, index, nil)}})
	}
	core.inbox.take(&core.in, false)
	require.Len(t, core.in.applied, 2)
	for _, f := range core.in.applied {
		require.Error(t, f.outcome.err)
	}
}

// failingSweep is an idle State that cannot sweep.
type failingSweep struct{ noting }

func (*failingSweep) Busy() bool { return false }

func (*failingSweep) Sweep() (bool, error) { return false, syscall.EIO }

func TestApplyStage_AppliesNothingAfterAFailedSweep(t *testing.T) {
	state := &failingSweep{}
	applyTwoFailingTasks(t, state)
	require.Equal(t, []string{"1 of 1"}, state.did)
}

// A new leader replaces entry 2 by a large one, for which the disk has no room. The small entry 3
// behind it waits in the queue of the stage already. The log must not get it: after a restart the
// leader would take the old entry 2 for its own.
func TestAppendStage_WritesNothingAfterAFailure(t *testing.T) {
	var full atomic.Bool
	options := wal.Options{Dir: "log", ClusterID: 1, MemberID: 1, SegmentBytes: 64 << 10}
	options.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && op.Kind == errorfs.OpOpen {
			return syscall.ENOSPC
		}
		return nil
	}))
	log, err := wal.Create(options, wal.Position{}, nil)
	require.NoError(t, err)
	core := &Core{c: Config{Log: log, OnAnswered: func() {}, Now: func() time.Duration { return 0 }}, inbox: newInbox(), calls: newCalls()}
	write := func(entries ...*raftpb.Entry) {
		core.WriteLog([]*raft.Append{{Entries: entries, MustSync: true}})
	}
	write(entryOf(1, 1, nil), entryOf(1, 2, nil), entryOf(1, 3, nil))
	full.Store(true)
	write(entryOf(2, 2, bytes.Repeat([]byte("x"), 100<<10)))
	write(entryOf(2, 3, nil))
	full.Store(false)
	core.appends.parked = &raftpb.HardState{Term: proto.Uint64(2), Commit: proto.Uint64(2)} // of the new entry 2
	ended := core.Finish(false)

	log, found, err := wal.Open(options)
	require.NoError(t, err)
	defer log.Close()
	var terms []uint64
	for _, e := range found.Entries {
		terms = append(terms, e.GetTerm())
	}
	require.Equal(t, []uint64{1, 1, 1}, terms)
	require.Zero(t, found.HardState.GetCommit())
	require.ErrorIs(t, ended, syscall.ENOSPC)
}

// The loop has ended when the task fails, so only Finish can report the error.
func TestFinish_ReturnsAFailureOfTheLastTask(t *testing.T) {
	for name, fail := range map[string]func(*Core){
		"apply": func(c *Core) {
			c.c.State = &noting{fail: 1}
			c.ApplyEntries(&raft.Apply{Entries: []*raftpb.Entry{entryOf(1, 1, nil)}})
		},
		"install": func(c *Core) { c.inbox.putInstalled(syscall.EIO) },
	} {
		core := newStepped(t).core
		fail(core)
		require.Error(t, core.Finish(false), name)
	}
}

func TestAppendStage_AcknowledgesNothingAfterAFailedSync(t *testing.T) {
	f := newStepped(t)
	var err error
	f.core.c.Log, err = wal.Create(wal.Options{FS: f.fs, Dir: "failing", AroundSync: func(func() error) error { return syscall.EIO }}, wal.Position{}, nil)
	require.NoError(t, err)
	require.NoError(t, f.core.Receive(&raftpb.Message{Type: raftpb.MsgApp.Enum(), From: proto.Uint64(2), Term: proto.Uint64(1), Entries: []*raftpb.Entry{entryOf(1, 1, nil)}}))
	require.ErrorIs(t, f.core.Turn(), syscall.EIO)
	require.Empty(t, f.sent)
}
