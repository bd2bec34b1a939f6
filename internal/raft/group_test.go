package raft

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// group connects up to three voters. Member 1 leads, and member 2 is the follower under test.
type group struct {
	t     *testing.T
	nodes map[uint64]*Node
	hold  func(*raftpb.Message) bool // selects messages to member 2 that are not delivered; may be nil
	held  []*raftpb.Message
	bytes int   // delivered to member 2
	reads int   // answered barriers
	err   error // has stopped a member
}

// history returns the entries 2 to last of term 3. Different names give different data.
func history(name string, last uint64, size int) (entries []*raftpb.Entry) {
	for i := uint64(2); i <= last; i++ {
		entries = append(entries, entry(3, i, fmt.Sprintf("%s%*d", name, size, i)))
	}
	return entries
}

func newGroup(t *testing.T) *group { return &group{t: t, nodes: map[uint64]*Node{}} }

// start starts a member, or restarts it, with the given content of its disk.
func (g *group) start(id, term, commit uint64, entries []*raftpb.Entry) *Node {
	g.nodes[id] = newNode(g.t, id, hardState(term, 0, commit), commit, []uint64{1, 2, 3}, slices.Clone(entries)...)
	return g.nodes[id]
}

// run delivers messages, and all that follow from them.
func (g *group) run(queue ...*raftpb.Message) {
	g.t.Helper()
	for n, steps := g.nodes[1], 0; g.err == nil; steps++ {
		require.Less(g.t, steps, 5000, "the members send messages forever")
		sent, _, reads := settle(g.t, n)
		queue, g.reads = append(queue, sent...), g.reads+len(reads)
		if len(queue) == 0 {
			return
		}
		m := queue[0]
		queue = queue[1:]
		if m.GetTo() == 2 {
			if g.hold != nil && g.hold(m) {
				g.held = append(g.held, m)
				continue
			}
			g.bytes += proto.Size(m)
		}
		if to := g.nodes[m.GetTo()]; to != nil {
			n, g.err = to, to.Step(m)
		}
	}
}

func everything(*raftpb.Message) bool { return true }

// elect makes member 1 the leader of term 4.
func (g *group) elect() {
	require.NoError(g.t, g.nodes[1].Campaign())
	settle(g.t, g.nodes[1])
	g.run(vote(3, 1, 4))
}

func (g *group) tick() {
	for _, n := range g.nodes {
		n.Tick()
	}
	g.run()
}

func (g *group) put(data string) {
	require.NoError(g.t, g.nodes[1].Propose([]*raftpb.Entry{{Data: []byte(data)}}))
	g.run()
}

func TestGroup_OneLostAppendIsSentOnceMoreUnderReads(t *testing.T) {
	g := newGroup(t)
	for id := range uint64(3) {
		g.start(id+1, 3, 9, history("a", 9, 1))
	}
	g.elect()
	g.hold = everything
	const puts, size = 200, 5000
	for i := range uint64(puts) {
		g.nodes[1].ReadIndex(i)
		g.put(fmt.Sprintf("%*d", size, i))
	}
	g.hold = nil
	lost := slices.IndexFunc(g.held, func(m *raftpb.Message) bool { return len(m.GetEntries()) > 0 })
	g.run(g.held[lost+1:]...)
	require.EqualValues(t, 10+puts, g.nodes[2].Status().Applied)
	require.Less(t, g.bytes, 3*puts*size)
}

// The link to the follower carries heartbeats. Its appends are slow, or get lost without a report.
func TestGroup_ALargeProbeIsSentOnce(t *testing.T) {
	for _, lost := range []bool{false, true} {
		g := newGroup(t)
		for id := range uint64(3) {
			g.start(id+1, 3, 9, history("a", 9, 1))
		}
		g.elect()
		g.hold = func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgApp }
		const size = 100_000
		g.put(strings.Repeat("x", size))
		g.held = nil
		g.nodes[1].ReportUnreachable(2)
		for range 50 {
			g.tick()
		}
		if g.hold = nil; lost {
			g.tick()
		} else {
			g.run(g.held...)
		}
		require.EqualValues(t, 11, g.nodes[2].Status().Applied)
		require.Less(t, g.bytes, 2*size)
	}
}

func TestGroup_AFollowerThatRestartsInItsCatchUpWaitsForNoTick(t *testing.T) {
	g, log := newGroup(t), history("a", 200, 20000)
	leader, follower := g.start(1, 3, 200, log), g.start(2, 3, 9, log[:8])
	g.start(3, 3, 200, log)
	g.hold = func(*raftpb.Message) bool { return follower.LastIndex() > 9 }
	g.elect()
	g.hold, g.nodes[3] = nil, nil
	follower = g.start(2, 4, 9, log[:follower.LastIndex()-1])
	leader.ReportUnreachable(2)
	require.True(t, leader.ReadIndex(1))
	g.run()
	require.Equal(t, 1, g.reads)
	require.EqualValues(t, 201, follower.Status().Applied)
	require.True(t, follower.Status().Agrees)
}

// The leader does not resend acknowledged entries, so it cannot replace the end of the log a second time.
func TestGroup_AnOldCopyWithReplacedEntriesStops(t *testing.T) {
	g, log := newGroup(t), history("a", 12, 1)
	leader := g.start(1, 3, 9, log[:8])
	g.start(2, 3, 9, log)
	g.elect()
	g.hold = everything
	g.put("x")
	g.hold = nil
	follower := g.start(2, 3, 9, log)
	leader.ReportUnreachable(2)
	g.tick()
	require.ErrorIs(t, g.err, ErrDiverged)
	require.EqualValues(t, 9, follower.Status().Applied)
}

func TestGroup_TheProofIsComparedWithAnUncommittedEntry(t *testing.T) {
	for name, c := range map[string]struct {
		log      []*raftpb.Entry
		err      error
		snapshot bool
	}{
		"the same":     {log: history("a", 9, 1)},
		"other data":   {log: history("b", 9, 1), err: ErrDiverged},
		"another term": {log: []*raftpb.Entry{entry(1, 2, "a"), entry(1, 3, "b")}, snapshot: true},
	} {
		t.Run(name, func(t *testing.T) {
			g, last := newGroup(t), uint64(len(c.log)+1)
			leader, follower := g.start(1, 3, last, history("a", last, 1)), g.start(2, 3, 1, c.log)
			leader.Compact(last)
			g.elect()
			g.tick()
			require.ErrorIs(t, g.err, c.err)
			require.Equal(t, c.snapshot, leader.SnapshotWanted())
			require.Equal(t, c.err == nil && !c.snapshot, follower.Status().Agrees)
		})
	}
}

// The follower has acknowledged the entry before its restart. The leader has not committed it, so no heartbeat says that.
func TestGroup_AnUnansweredRequestEndsInTimeBehindLargeAppends(t *testing.T) {
	g, log := newGroup(t), history("a", 200, 20000)
	leader, follower := g.start(1, 3, 5, log), g.start(2, 3, 9, log[:8])
	g.hold = func(*raftpb.Message) bool { return follower.LastIndex() > 9 }
	g.elect()
	g.hold = nil
	g.start(2, 4, 9, log[:follower.LastIndex()-1])
	leader.ReportUnreachable(2)
	for range maxAsked + 1 {
		g.tick()
	}
	require.EqualValues(t, 201, leader.Status().Commit)
}

// The link to the follower carries heartbeats, and the appends wait in its queue.
func TestGroup_ReadsQueueNoAppendsForASlowFollower(t *testing.T) {
	g := newGroup(t)
	for id := range uint64(3) {
		g.start(id+1, 3, 9, history("a", 9, 1))
	}
	g.elect()
	g.hold = func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgApp }
	for i := range maxInflightMessages {
		g.put(fmt.Sprint(i))
	}
	queued := len(g.held)
	for i := range uint64(100) {
		g.nodes[1].ReadIndex(i)
		g.put(fmt.Sprint("more", i))
	}
	require.Equal(t, 100, g.reads)
	require.Equal(t, queued+1, len(g.held))

	g.hold = nil // the queued appends are lost
	g.tick()
	require.Equal(t, g.nodes[1].LastIndex(), g.nodes[2].Status().Applied)
}
