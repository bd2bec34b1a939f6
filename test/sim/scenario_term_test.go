package sim

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
	"etcd.alt/internal/machine"
)

// said is a replica.Caller that keeps its answer.
type said struct {
	n   int
	err error
}

func (c *said) Done(_ any, err error) { c.n, c.err = c.n+1, err }

// If a leader learns of the next leader before it has logged its own decisions, these must not
// be forwarded. Requests of clients must be.
func TestProposeInTerm_DropsProposalsOfAnotherTerm(t *testing.T) {
	c := newSites(t, 3, false)
	old := c.elect(1)
	term := old.core.Status().Term
	require.True(t, old.core.Status().Established)
	var well, early said
	require.NoError(t, old.core.ProposeInTerm(term, 100, putData(100, "in-term", 1), &well))
	require.NoError(t, old.core.ProposeInTerm(term+1, 101, putData(101, "early", 1), &early))
	c.settle()
	require.Equal(t, said{n: 1}, well)
	require.Equal(t, said{1, errs.ProposalDropped}, early)

	// The others elect the second member. The first learns of it when proposals wait.
	c.lose = func(m *raftpb.Message) bool { return m.GetTo() == 1 || m.GetFrom() == 1 }
	for range 40 {
		c.all[2].core.Tick()
		c.all[3].core.Tick()
		c.settle()
	}
	next := c.all[2]
	if !next.core.Status().IsLeader {
		next = c.all[3]
	}
	require.True(t, next.core.Status().IsLeader)
	require.True(t, old.core.Status().IsLeader, "it does not know yet")
	var decided, asked said
	require.NoError(t, old.core.ProposeInTerm(term, 102, putData(102, "decided", 1), &decided))
	require.NoError(t, old.core.Propose(103, putData(103, "asked", 1), &asked))
	c.lose = nil
	now := next.core.Status()
	require.NoError(t, old.core.Receive(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &next.id, To: &old.id, Term: &now.Term, Commit: new(uint64(0))}))
	for range 5 {
		c.tick()
	}
	require.Equal(t, said{1, errs.ProposalDropped}, decided)
	require.Equal(t, said{n: 1}, asked)
	require.False(t, old.core.Status().Established)
	for _, s := range c.all {
		require.True(t, has(s.m.View(), "asked"))
		require.True(t, has(s.m.View(), "in-term"))
		require.False(t, has(s.m.View(), "decided"))
		require.False(t, has(s.m.View(), "early"))
	}
}

// The same holds for decisions that wait because of a transfer of leadership.
func TestProposeInTerm_DropsHeldProposalsWithTheirTerm(t *testing.T) {
	c := newSites(t, 3, false)
	old := c.elect(1)
	term := old.core.Status().Term
	c.lose = func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgTimeoutNow }
	old.core.Transfer(2)
	c.settle()
	var decided, asked said
	require.NoError(t, old.core.ProposeInTerm(term, 100, putData(100, "decided", 1), &decided))
	require.NoError(t, old.core.Propose(101, putData(101, "asked", 1), &asked))
	c.settle()
	require.Zero(t, decided.n+asked.n, "proposals wait while leadership is handed over")
	c.lose = nil
	require.NoError(t, c.all[2].core.Receive(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: &term}))
	for range 5 {
		c.tick()
	}
	require.True(t, c.all[2].core.Status().IsLeader)
	require.Equal(t, said{1, errs.ProposalDropped}, decided)
	require.Equal(t, said{n: 1}, asked)
	require.False(t, has(c.all[2].m.View(), "decided"))
}

func has(v *machine.View, key string) bool {
	r, err := v.Keys.Range(question{key: key}.rangeRequest())
	return err == nil && r.Count == 1
}
