package replica

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
	"etcd.alt/internal/raft"
)

// told is a caller that records its answers.
type told struct {
	n   int
	err error
}

// Done implements Caller.
func (c *told) Done(_ any, err error) { c.n, c.err = c.n+1, err }

// A barrier is complete when its index is applied. Readers that arrive during a round wait for
// the next one.
func TestBarrier_WaitsForItsIndex(t *testing.T) {
	var r reads
	var asked []uint64
	ask := func(id uint64) bool { asked = append(asked, id); return true }
	var first, second told
	r.add([]reader{{caller: &first, deadline: 100}})
	r.begin(ask, 0, 5)
	r.add([]reader{{caller: &second, deadline: 100}})
	require.False(t, r.due())
	require.Equal(t, []uint64{1}, asked)
	r.answered(raft.Read{ID: 1, Index: 7})
	require.False(t, r.release(6))
	require.Zero(t, first.n)
	require.True(t, r.release(7))
	require.Equal(t, told{n: 1}, first)
	require.Zero(t, second.n)
	r.begin(ask, 0, 5)
	r.answered(raft.Read{ID: 2, Index: 7})
	require.True(t, r.release(9))
	require.Equal(t, told{n: 1}, second)
}

func TestBarrier_ALateAnswerServesOnlyTheReadersOfItsRound(t *testing.T) {
	for name, test := range map[string]struct {
		term, answer uint64 // of the second round; the ID that is answered
		early, late  error
	}{
		"first round":                {1, 11, nil, errs.Timeout},
		"second round":               {1, 12, nil, nil},
		"lower ID of another start":  {1, 10, errs.Timeout, errs.Timeout},
		"higher ID of another start": {1, 13, errs.Timeout, errs.Timeout},
		"round of an earlier term":   {2, 11, errs.Timeout, errs.Timeout},
		"round of the new term":      {2, 12, nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			r := reads{roundID: 10}
			ask := func(uint64) bool { return true }
			var early, late told
			r.add([]reader{{caller: &early, deadline: 20}})
			r.begin(ask, 1, 5)
			r.tick(4)
			require.False(t, r.due())
			r.tick(5)
			r.tick(6)
			require.True(t, r.due())
			require.EqualValues(t, 1, r.slow.Load())
			r.add([]reader{{caller: &late, deadline: 20}})
			r.begin(ask, test.term, 11)
			require.False(t, r.due())
			r.answered(raft.Read{ID: test.answer, Index: 1})
			r.release(1)
			r.expire(20)
			require.Equal(t, told{1, test.early}, early)
			require.Equal(t, told{1, test.late}, late)
		})
	}
}

// A read may wait for an index that never arrives, because this member was removed. It times
// out like any other.
func TestBarrier_TimesOut(t *testing.T) {
	var r reads
	ask := func(uint64) bool { return true }
	var early, late told
	r.add([]reader{{caller: &early, deadline: 8}})
	r.add([]reader{{caller: &late, deadline: 12}})
	r.begin(ask, 0, 5)
	r.answered(raft.Read{ID: 1, Index: 7})
	r.expire(8)
	require.Equal(t, told{n: 1, err: errs.Timeout}, early)
	require.Zero(t, late.n)
	require.True(t, r.release(7), "the other is still there")
	require.Equal(t, told{n: 1}, late)
	require.Empty(t, r.barred)
}

// One batch has the answer to a round, a new term, and the tick at which the round times out.
func TestBarrier_IgnoresAnAnswerOfAnEarlierTerm(t *testing.T) {
	core, _ := follower(t, nil)
	core.c.RetryTicks = 1
	var round []*raftpb.Entry
	core.c.Send = func(messages []*raftpb.Message) {
		for _, m := range messages {
			if m.GetType() == raftpb.MsgReadIndex {
				round = m.GetEntries()
			}
		}
	}
	receive := func(kind raftpb.MessageType, term uint64, entries []*raftpb.Entry) {
		require.NoError(t, core.Receive(&raftpb.Message{Type: &kind, From: new(uint64(2)), To: new(uint64(1)), Term: &term, Entries: entries}))
	}
	var read told
	require.NoError(t, core.Read(&read))
	require.NoError(t, core.Turn())

	receive(raftpb.MsgReadIndexResp, 1, round)
	receive(raftpb.MsgHeartbeat, 2, nil)
	core.Tick()
	require.NoError(t, core.Turn())
	require.Zero(t, read.n)

	require.NoError(t, core.Turn())
	receive(raftpb.MsgReadIndexResp, 2, round)
	require.NoError(t, core.Turn())
	require.Equal(t, told{n: 1}, read)
}

func TestBarrier_WaitsForTheApplyStage(t *testing.T) {
	f := newStepped(t)
	f.busy = true
	f.commit(1, 1)
	var read told
	require.NoError(t, f.core.Read(&read))
	require.NoError(t, f.core.Turn())
	round := f.sent[len(f.sent)-1].GetEntries()
	require.Equal(t, f.core.c.FirstRead+1, binary.BigEndian.Uint64(round[0].GetData()))
	f.receive(&raftpb.Message{Type: raftpb.MsgReadIndexResp.Enum(), Index: new(uint64(1)), Entries: round})
	require.Zero(t, read.n)
	f.runStages()
	require.Equal(t, told{n: 1}, read)
}

// The leader drops the first round, because it has not applied an entry of its term. No tick passes.
func TestBarrier_IsRepeatedWhenTheLeaderHasCommitted(t *testing.T) {
	f := newStepped(t)
	rounds := func() (n int) {
		require.NoError(t, f.core.Turn())
		for _, m := range f.sent {
			if m.GetType() == raftpb.MsgReadIndex {
				n++
			}
		}
		return n
	}
	f.write(1)
	require.NoError(t, f.core.Read(&told{}))
	require.Equal(t, 1, rounds())
	f.commit(2, 1)
	require.Equal(t, 2, rounds())
	f.commit(3, 1)
	require.Equal(t, 2, rounds())
}
