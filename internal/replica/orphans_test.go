package replica

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
)

// forgetful is a State that applies entries and answers none.
type forgetful struct{ broken }

func (forgetful) Apply([]*raftpb.Entry, func(uint64) bool, func(uint64, any, error)) ([]*raftpb.ConfChange, *raftpb.ConfState, error) {
	return nil, nil, nil
}

func TestProposal_TimesOutEarlyOnlyIfItsLeaderHasFailed(t *testing.T) {
	for name, c := range map[string]struct {
		heartbeats bool // the old leader sends them until the next term
		want       error
	}{
		"the leader has failed":       {false, errs.TimeoutDueToLeaderFail},
		"the leadership is passed on": {true, nil},
	} {
		t.Run(name, func(t *testing.T) {
			core, _ := follower(t, nil)
			core.c.State = forgetful{}
			receive := func(kind raftpb.MessageType, term, commit uint64, entries ...*raftpb.Entry) {
				require.NoError(t, core.Receive(&raftpb.Message{
					Type: kind.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: &term, Commit: &commit, Entries: entries,
				}))
				require.NoError(t, core.Turn())
			}
			tick := func() {
				core.Tick()
				require.NoError(t, core.Turn())
			}
			old, fresh := make(answered, 1), make(answered, 1)
			require.NoError(t, core.Propose(7, []byte("a"), old))
			for range 10 {
				if tick(); c.heartbeats {
					receive(raftpb.MsgHeartbeat, 1, 0)
				}
			}

			receive(raftpb.MsgApp, 2, 0, &raftpb.Entry{Term: proto.Uint64(2), Index: proto.Uint64(1)})
			require.NoError(t, core.Propose(8, []byte("b"), fresh))
			tick()
			tick()
			require.Empty(t, old, "the entries of the old term may still be committed")

			receive(raftpb.MsgHeartbeat, 2, 1)
			tick()
			require.EqualValues(t, 1, core.Status().Applied)
			require.Empty(t, fresh, "the proposal went to the new leader")
			if c.want == nil {
				require.Empty(t, old, "the old leader may relay the proposal")
				return
			}
			require.Len(t, old, 1)
			require.ErrorIs(t, <-old, c.want)
		})
	}
}

// The leader rejects a change, and fails after the second attempt. A proposal between the attempts is an orphan, too.
func TestProposal_TimesOutEarlyAfterARejectedChange(t *testing.T) {
	core, _ := follower(t, nil)
	core.c.State = forgetful{}
	receive := func(m *raftpb.Message) {
		m.From, m.To = proto.Uint64(2), proto.Uint64(1)
		require.NoError(t, core.Receive(m))
		require.NoError(t, core.Turn())
	}
	beginTerm := func(n uint64) { // commits entry n of term n
		receive(&raftpb.Message{
			Type: raftpb.MsgApp.Enum(), Term: &n, Index: new(n - 1), LogTerm: new(n - 1), Commit: &n,
			Entries: []*raftpb.Entry{{Term: &n, Index: &n}},
		})
	}
	tick := func() {
		core.Tick()
		require.NoError(t, core.Turn())
	}
	beginTerm(1)
	change, put, checks := make(answered, 1), make(answered, 1), 0
	require.NoError(t, core.ProposeChange(7, []byte("a"), func() error { checks++; return nil }, change))
	require.NoError(t, core.Propose(8, []byte("b"), put))
	require.NoError(t, core.Turn())
	receive(&raftpb.Message{Type: raftpb.MsgProp.Enum(), Reject: new(true), RejectHint: proto.Uint64(1), Entries: []*raftpb.Entry{{Data: []byte("a")}}})
	require.Equal(t, 2, checks)
	for range 10 {
		tick()
	}
	beginTerm(2)
	tick()
	require.Len(t, change, 1)
	require.Len(t, put, 1)
}
