package replica

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
)

func TestProposal_TimesOutWithTheLikelyReason(t *testing.T) {
	heartbeat := func(from, term uint64) *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(from), To: proto.Uint64(1), Term: new(term)}
	}
	connected := true
	for name, c := range map[string]struct {
		then func(*Core) // runs after half the timeout
		want *errs.Error
	}{
		"the leader is the same":      {func(*Core) {}, errs.Timeout},
		"another leader has come":     {func(r *Core) { require.NoError(t, r.Receive(heartbeat(2, 2))) }, errs.TimeoutDueToLeaderFail},
		"the leader is not connected": {func(*Core) { connected = false }, errs.TimeoutDueToConnectionLost},
		"no leader is known any longer": {func(r *Core) {
			require.NoError(t, r.Receive(&raftpb.Message{Type: raftpb.MsgVote.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: proto.Uint64(9), Context: []byte("CampaignTransfer")}))
		}, errs.TimeoutDueToConnectionLost},
	} {
		t.Run(name, func(t *testing.T) {
			connected = true
			core, _ := follower(t, func(uint64) bool { return connected })
			done := make(answered, 1)
			core.Tick()
			require.NoError(t, core.Turn())
			require.NoError(t, core.Propose(7, []byte("a"), done))
			for i := range 71 {
				if i == 35 {
					c.then(core)
				}
				core.Tick()
				require.NoError(t, core.Turn())
			}
			err := <-done
			require.ErrorIs(t, err, c.want)
			require.ErrorIs(t, err, errs.Timeout, "callers that ask for any timeout see one")
			code, text := errs.Status(err)
			require.Equal(t, c.want.Code(), code)
			require.Equal(t, c.want.Error(), text)
		})
	}
}

// The loop does not turn, as if it waited for a disk that hangs. Each request times out at its own deadline.
func TestTick_TimesOutRequestsWhileTheLoopIsStalled(t *testing.T) {
	f := newStepped(t)
	logged, logs := observer.New(zap.WarnLevel)
	flushes := 0
	f.core.c.Logger, f.core.c.OnAnswered = zap.New(logged), func() { flushes++ }
	f.commit(1, 1)
	f.runStages()
	request := func(id uint64) answered {
		done := make(answered, 4) // has room for wrong second answers
		require.NoError(t, f.core.Propose(id, []byte("a"), done))
		require.NoError(t, f.core.Read(done))
		return done
	}
	tick := func(n int64) {
		for range n {
			f.core.Tick()
		}
	}
	taken := request(7)
	require.NoError(t, f.core.Turn())
	tick(10)
	queued := request(8)
	tick(f.core.c.RequestTicks - 20)
	for _, done := range []answered{taken, queued} {
		tick(9)
		require.Empty(t, done)
		flushes = 0
		tick(1)
		require.Len(t, done, 2)
		require.Equal(t, []error{errs.Timeout, errs.Timeout}, []error{<-done, <-done})
		require.Positive(t, flushes)
	}
	require.Equal(t, 1, logs.FilterMessageSnippet("stalled").Len())

	f.core.c.Send = func(messages []*raftpb.Message) {
		for _, m := range messages {
			require.NotEqual(t, raftpb.MsgProp, m.GetType(), "a proposal has timed out in the inbox")
		}
	}
	require.NoError(t, f.core.Turn())
	require.EqualValues(t, 1, f.core.Ticks(), "raft gets the missed ticks as one")
	require.EqualValues(t, 2, f.core.Status().FailedReads)
	require.Zero(t, len(taken)+len(queued))
}
