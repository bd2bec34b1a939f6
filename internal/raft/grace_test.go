package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestElection_PausesWhileTheTermIsSynced(t *testing.T) {
	n := newNode(t, 1, hardState(1, 0, 1), 1, []uint64{1, 2, 3})
	termAfter := func(ticks int) uint64 {
		for range ticks {
			n.Tick()
		}
		return n.Status().Term
	}
	for range 20 { // the timeout is random, from 10 to 19 ticks
		require.NoError(t, n.Campaign())
		term, out := n.Status().Term, n.Ready()
		require.Equal(t, term, termAfter(19))
		require.Greater(t, termAfter(10), term, "the pause is limited")
		require.NoError(t, n.Appended(out.Appends[0]))
		settle(t, n)
		require.False(t, n.pausesElection())
	}
}

func TestTransfer_IsExtendedOnceIfTheTargetMakesProgress(t *testing.T) {
	g := newGroup(t)
	for id := range uint64(3) {
		g.start(id+1, 3, 9, history("a", 9, 1))
	}
	g.elect()
	leader := g.nodes[1]
	for _, c := range []struct{ delivered, ticks int }{{1, 20}, {0, 10}, {1, 20}} {
		g.hold, g.held = everything, nil
		g.put("x")
		g.put("y")
		leader.Transfer(2)
		for _, m := range g.held[:c.delivered] {
			require.NoError(t, g.nodes[2].Step(m))
			sent, _, _ := settle(t, g.nodes[2])
			g.run(sent...)
		}
		for range c.ticks {
			require.True(t, leader.Status().Transferring)
			leader.Tick()
			g.run()
		}
		require.False(t, leader.Status().Transferring)
		g.hold = nil
		g.run(g.held...)
	}
}
