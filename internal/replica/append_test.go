package replica

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/raft"
	"etcd.alt/internal/wal"
)

// A write may block as a sync does, and the write that begins a segment syncs.
func TestLeader_SendsHeartbeatsWhileItsCommitIndexIsWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stalls atomic.Bool
		var stalled, heartbeats atomic.Int64
		resume := make(chan struct{})
		log, err := wal.Create(wal.Options{FS: vfs.NewMem(), Dir: "log", ClusterID: 1, MemberID: 1, AroundWrite: func(_ int, write func() error) error {
			if stalls.Load() {
				stalled.Add(1)
				<-resume
			}
			return write()
		}}, wal.Position{}, nil)
		require.NoError(t, err)
		node, err := raft.New(raft.Config{ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}}})
		require.NoError(t, err)
		require.NoError(t, node.Campaign())
		r := New(Config{
			Node: node, Log: log, State: &steppedState{}, OnAnswered: func() {}, Now: func() time.Duration { return 0 }, RequestTicks: 70, RetryTicks: 5,
			Send: func(messages []*raftpb.Message) {
				for _, m := range messages {
					if m.GetType() == raftpb.MsgHeartbeat {
						heartbeats.Add(1)
					}
				}
			},
		})
		defer func() {
			close(resume)
			require.NoError(t, r.Close())
		}()
		for _, kind := range []raftpb.MessageType{raftpb.MsgVoteResp, raftpb.MsgAppResp} {
			synctest.Wait()
			require.NoError(t, r.Deliver(&raftpb.Message{Type: &kind, From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(1)), Index: new(uint64(1))}))
		}
		synctest.Wait()
		require.True(t, r.Status().Established)

		stalls.Store(true)
		for range 3 {
			r.Tick()
			synctest.Wait()
		}
		require.EqualValues(t, 1, stalled.Load(), "the commit index is being written")
		require.EqualValues(t, 3, heartbeats.Load())
	})
}

func TestAppendStage_SyncsIfAnyTaskNeedsIt(t *testing.T) {
	f := newStepped(t)
	f.core.WriteLog([]*raft.Append{{Entries: []*raftpb.Entry{entryOf(1, 1, nil)}, MustSync: true}, {}})
	require.Equal(t, 1, f.synced().Len)
}

// The answer to an empty append needs no write, but it acknowledges the entries before it.
func TestAppendStage_IsNotOvertakenByAnAcknowledgement(t *testing.T) {
	f := newStepped(t)
	f.write(1)
	f.sent, f.core.appends.lastSync = nil, 2*slowSync
	f.write(2)
	f.receive(&raftpb.Message{Type: raftpb.MsgApp.Enum(), Index: new(uint64(2)), LogTerm: new(uint64(1))})
	require.Empty(t, f.sent)
	f.runStages()
	require.EqualValues(t, 2, f.sent[0].GetIndex())
}

// The log refuses a commit index that decreases, and the member would end.
func TestAppendStage_DropsAParkedCommitThatIsOutdated(t *testing.T) {
	for last, outdate := range map[uint64]func(*stepped){2: func(f *stepped) { f.commit(2, 1) }, 9: (*stepped).snapshot} {
		f := newStepped(t)
		f.write(1)
		f.receive(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Commit: new(uint64(1))})
		require.NotNil(t, f.core.appends.parked)
		outdate(f)
		f.runStages()
		f.write(last + 1)
		require.Equal(t, last, f.synced().HardState.GetCommit())
	}
}
