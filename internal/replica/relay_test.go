package replica

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/raft"
)

// A proposal of member 3 reaches member 1 after member 2 has become the leader.
func TestRelay_OnlyAfterATransferOfTheLeadership(t *testing.T) {
	for name, c := range map[string]struct {
		transfer bool
		oneTurn  bool // the proposal comes in the same turn as the news of the leader
		relayed  int
	}{
		"transfer":             {transfer: true, relayed: 1},
		"transfer, one turn":   {transfer: true, oneTurn: true, relayed: 1},
		"deposition":           {},
		"deposition, one turn": {oneTurn: true},
	} {
		t.Run(name, func(t *testing.T) {
			core, _, _ := sendingSnapshot(t, 1000)
			relayed := 0
			core.c.Send = func(messages []*raftpb.Message) {
				for _, m := range messages {
					if m.GetType() == raftpb.MsgProp {
						relayed++
					}
				}
			}
			if c.transfer {
				require.True(t, core.c.Node.TransferToBest())
				require.NoError(t, core.Turn())
			}
			propose := func() {
				require.NoError(t, core.Receive(&raftpb.Message{
					Type: raftpb.MsgProp.Enum(), From: proto.Uint64(3), To: proto.Uint64(1), Entries: []*raftpb.Entry{{Data: []byte("a")}},
				}))
				require.NoError(t, core.Turn())
			}
			require.NoError(t, core.Receive(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: proto.Uint64(5)}))
			if !c.oneTurn {
				require.NoError(t, core.Turn())
			}
			propose()
			for range core.c.RequestTicks {
				core.Tick()
				require.NoError(t, core.Turn())
			}
			require.Equal(t, c.relayed, relayed)

			propose()
			require.Equal(t, c.relayed+1, relayed, "later proposals are forwarded")
		})
	}
}

func TestRelay_KeepsOneRequestAboveItsLimit(t *testing.T) {
	core, _, _ := sendingSnapshot(t, 1000)
	require.True(t, core.c.Node.TransferToBest())
	for _, kept := range []int{1, 2, 2} {
		require.NoError(t, core.Receive(&raftpb.Message{
			Type: raftpb.MsgProp.Enum(), From: proto.Uint64(3), To: proto.Uint64(1), Entries: []*raftpb.Entry{{Data: make([]byte, raft.MaxEntryBytes)}},
		}))
		require.NoError(t, core.Turn())
		require.Equal(t, kept, len(core.relayed.messages))
	}
}

// The leader knows its configuration as of entry 5. Member 2 has checked its change at entry 4.
func TestRelay_RejectsAnOutdatedChange(t *testing.T) {
	core, _, _ := sendingSnapshot(t, 1000)
	var sent []*raftpb.Message
	core.c.Send = func(messages []*raftpb.Message) { sent = append(sent, messages...) }
	require.NoError(t, core.Receive(&raftpb.Message{
		Type: raftpb.MsgProp.Enum(), From: proto.Uint64(2), Index: proto.Uint64(4), Entries: []*raftpb.Entry{{Type: raftpb.EntryConfChange.Enum()}},
	}))
	require.NoError(t, core.Turn())
	require.Len(t, sent, 1)
	require.EqualValues(t, 5, sent[0].GetRejectHint())
}
