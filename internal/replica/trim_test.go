package replica

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/raft"
)

func TestFirstNeeded_IgnoresHeartbeatsOfAnEarlierTerm(t *testing.T) {
	core, _ := follower(t, nil)
	for _, step := range []struct{ term, index, want uint64 }{{1, 5, 5}, {2, 7, 7}, {1, 0, 7}, {2, 0, 0}} {
		require.NoError(t, core.Receive(&raftpb.Message{
			Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: &step.term, Index: &step.index,
		}))
		require.NoError(t, core.Turn())
		require.Equal(t, step.want, core.firstNeeded)
	}
}

// longLog returns a member with 600 applied entries of 1 MiB each. They share their memory.
func longLog(t *testing.T) *Core {
	t.Helper()
	term, last, data := uint64(1), uint64(600), make([]byte, 1<<20)
	var log []*raftpb.Entry
	for i := range last {
		log = append(log, &raftpb.Entry{Term: &term, Index: new(i + 1), Data: data})
	}
	node, err := raft.New(raft.Config{
		ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, Entries: log, Applied: last,
		HardState: &raftpb.HardState{Term: &term, Commit: &last}, ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3}},
	})
	require.NoError(t, err)
	return NewCore(Config{Node: node, RequestTicks: 70, RetryTicks: 5}, inPlace{})
}

func TestTrim_GivesUpASnapshotOnlyForTheEntriesAfterIt(t *testing.T) {
	for index, pinned := range map[uint64]uint64{88: 0, 89: 89} {
		core := longLog(t)
		core.c.Node.Offer(&raftpb.SnapshotMetadata{Index: &index})
		core.trim()
		require.Equal(t, pinned, core.c.Node.Pinned())
		require.LessOrEqual(t, core.c.Node.LogBytes(), int64(pinnedBytes))
	}
}

// Members 2 and 3 got snapshots. Member 3 has reached entry 300, and each case has the progress of member 2.
func TestTrim_TracksEachReceiver(t *testing.T) {
	const old = 500
	for name, c := range map[string]struct {
		progress raft.Progress
		failed   bool // its next snapshot fails
		pinned   bool
		upTo     uint64
		tracked  int
	}{
		"behind the other":           {progress: raft.Progress{ID: 2, Match: 200, Active: true}, upTo: 200, tracked: 2},
		"silent":                     {progress: raft.Progress{ID: 2, Match: 200}, upTo: 300, tracked: 1},
		"lacks too much":             {progress: raft.Progress{ID: 2, Match: 88, Active: true}, upTo: 300, tracked: 1},
		"no known index":             {progress: raft.Progress{ID: 2, Active: true}, upTo: 300, tracked: 1},
		"caught up":                  {progress: raft.Progress{ID: 2, Match: old, Active: true}, upTo: 300, tracked: 1},
		"caught up only to the copy": {progress: raft.Progress{ID: 2, Match: old, Active: true}, pinned: true, upTo: 300, tracked: 2},
		"failed":                     {progress: raft.Progress{ID: 2, Match: 200, Active: true}, failed: true, upTo: 300, tracked: 1},
		"removed":                    {upTo: 300, tracked: 1},
	} {
		t.Run(name, func(t *testing.T) {
			core := longLog(t)
			for _, s := range []snapshotSent{{2, true}, {2, !c.failed}, {3, true}} {
				core.snapshotSent(s)
			}
			if c.pinned {
				core.c.Node.Pin()
			}
			core.now += receiverTimeouts*core.c.RequestTicks + 1
			core.progress = []raft.Progress{c.progress, {ID: 3, Match: 300, Active: true}}
			require.Equal(t, c.upTo, core.droppableForReceivers(old))
			require.Len(t, core.copy.catchingUp, c.tracked)
		})
	}
}

func TestTrim_KeepsMoreForAFollowerOfALargeState(t *testing.T) {
	for state, upTo := range map[int64]uint64{1 << 20: 537, 400 << 20: 401, 8 << 30: 89} {
		core := longLog(t)
		core.c.StateBytes = func() int64 { return state }
		core.c.ShortOfMemory = func() (int64, bool) { return 0, false }
		core.progress = []raft.Progress{{ID: 2, Match: 1, Active: true}}
		require.Equal(t, upTo, core.droppableForAll(590), "a state of %d bytes", state)
	}
}

func TestTrim_KeepsLessWhileMemoryIsShort(t *testing.T) {
	const index, old = 550, 590
	for name, c := range map[string]struct {
		usable int64
		short  bool
		upTo   uint64
	}{
		"enough memory":       {usable: 512 << 20, upTo: index},
		"short of 512 MiB":    {usable: 512 << 20, short: true, upTo: 569},
		"short of 64 MiB":     {usable: 64 << 20, short: true, upTo: 585},
		"short of a lot more": {usable: 8 << 30, short: true, upTo: index},
	} {
		t.Run(name, func(t *testing.T) {
			core, kept := longLog(t), c.upTo == index
			core.c.ShortOfMemory = func() (int64, bool) { return c.usable, c.short }
			core.c.StateBytes = func() int64 { return 1 << 30 }
			core.progress = []raft.Progress{{ID: 2, Match: index, Active: true}}
			core.snapshotSent(snapshotSent{2, true})
			require.Equal(t, c.upTo, core.droppableForAll(old), "for a member that lags")
			require.Equal(t, kept, core.droppableWithout(core.progress[0]) == index, "for an absent member")
			require.Equal(t, kept, core.droppableForReceivers(old) == index, "after a snapshot")

			core.c.Node.Offer(&raftpb.SnapshotMetadata{Index: new(uint64(index))})
			core.firstNeeded = index + 1
			core.trim()
			require.Equal(t, kept, core.c.Node.Pinned() == index, "during a snapshot")
			require.Equal(t, c.upTo+1, core.c.Node.First(), "at a follower")
		})
	}
}

func TestFollower_TrimsBetweenTicks(t *testing.T) {
	const entryBytes = 1 << 20
	for name, c := range map[string]struct {
		firstNeeded uint64
		free, kept  int64
	}{
		"no member lags":                     {0, 1 << 30, KeptBytes},
		"a member lags":                      {1, 1 << 30, followerBytes},
		"a member lags, and 128 MiB is free": {1, 128 << 20, 32 << 20},
		"a member lags, and nothing is free": {1, 0, KeptBytes},
	} {
		t.Run(name, func(t *testing.T) {
			f := newStepped(t)
			f.core.c.FreeMemory = func() int64 { return c.free }
			f.receive(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Index: &c.firstNeeded})
			for index := range uint64(c.kept/entryBytes + 16) {
				f.commit(index+1, entryBytes)
				f.runStages()
				require.LessOrEqual(t, f.core.c.Node.LogBytes(), c.kept+c.kept/trimSteps+untrimmedBytes+2*entryBytes)
			}
			require.Greater(t, f.core.c.Node.LogBytes(), c.kept-2*entryBytes)
		})
	}
}
