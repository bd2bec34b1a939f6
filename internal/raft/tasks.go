package raft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Output is the work that Ready returns.
type Output struct {
	Appends []*Append
	Applies []*Apply
	// Send has messages to other members. The Node does not keep them.
	Send  []*raftpb.Message
	Reads []Read
}

// Append is a task for the disk: write Entries and then HardState in one batch, sync if
// MustSync is set, and return the task to Appended. Tasks are done in the order in which they
// were given out, and none may be left out.
type Append struct {
	Entries   []*raftpb.Entry
	HardState *raftpb.HardState // nil when unchanged
	// Snapshot, if not nil, replaces state and log before anything else is written. Its index
	// is the Commit of HardState.
	Snapshot *raftpb.SnapshotMetadata
	// MustSync means that the batch must be durable before the task is returned. A task without
	// it still waits for the tasks before it.
	MustSync bool
	// CommitsChange means that HardState commits a configuration change. Apply tasks that were
	// returned with this task or later must wait until it is done.
	CommitsChange bool

	responses []*raftpb.Message
	bytes     int64 // its part of Node.UnwrittenBytes
}

// taskOverhead is about the memory that an append task and its response use in addition to the entries.
const taskOverhead = 512

// Answered reports whether raft waits for the task.
func (a *Append) Answered() bool { return len(a.responses) > 0 }

// Apply is a task for the state machine: apply Entries, in order, and return the task to
// Applied.
type Apply struct {
	Entries []*raftpb.Entry

	responses []*raftpb.Message
}

// Index returns the index of the last entry of the task.
func (a *Apply) Index() uint64 { return a.Entries[len(a.Entries)-1].GetIndex() }

// Ready returns all pending work, or an empty Output if there is none.
func (n *Node) Ready() Output {
	n.collect()
	out := n.out
	out.Send, n.ready, n.out = n.ready, nil, Output{}
	out.Reads = n.answeredReads()
	return out
}

// collect takes all pending work from the library.
func (n *Node) collect() {
	for n.raw.HasReady() {
		rd := n.raw.Ready()
		for _, m := range rd.Messages {
			switch m.GetTo() {
			case raft.LocalAppendThread:
				n.out.Appends = append(n.out.Appends, n.newAppend(m))
			case raft.LocalApplyThread:
				n.out.Applies = append(n.out.Applies, &Apply{Entries: m.GetEntries(), responses: m.GetResponses()})
			default:
				n.concealCommit(m)
				n.repeats.strip(m)
				if n.empties.tooSoon(m, n.activity.now) {
					continue
				}
				n.sent(m)
				n.ready = n.gate.pass(n.ready, []*raftpb.Message{m})
			}
		}
		for _, r := range rd.ReadStates {
			n.reads = append(n.reads, Read{ID: binary.BigEndian.Uint64(r.RequestCtx), Index: r.Index})
		}
	}
}

func (n *Node) newAppend(m *raftpb.Message) *Append {
	a := &Append{Entries: m.GetEntries(), responses: m.GetResponses(), MustSync: len(m.GetEntries()) > 0}
	commitsChange := func() bool { return n.commit < n.lastChange && n.lastChange <= m.GetCommit() }
	a.CommitsChange = commitsChange() // checked before noteChange moves lastChange to a newer change
	if s := m.GetSnapshot(); !raft.IsEmptySnap(s) {
		a.Snapshot, a.MustSync = s.GetMetadata(), true
		n.installing++
		n.given = max(n.given, a.Snapshot.GetIndex())
		n.lastChange = min(n.lastChange, a.Snapshot.GetIndex())
	}
	if last := len(a.Entries); last > 0 {
		n.given = a.Entries[last-1].GetIndex()
		n.noteChange(a.Entries)
	}
	if m.Term != nil {
		a.HardState = &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
		// The commit index need not be durable, because a majority has the entries and can commit them again.
		// The commit of a configuration change is an exception: in a cluster of two, the removed member may
		// be gone for ever. A term must be durable, even one that came with a heartbeat: the gate holds the
		// answers back until it is.
		a.CommitsChange = a.CommitsChange || commitsChange()
		a.MustSync = a.MustSync || a.CommitsChange || m.GetTerm() != n.term || m.GetVote() != n.vote
		n.term, n.vote, n.commit = m.GetTerm(), m.GetVote(), m.GetCommit()
	}
	if a.Answered() {
		a.bytes = taskOverhead + Cost(a.Entries)
		n.unwritten += a.bytes
	}
	return a
}

// UnwrittenBytes returns the memory of the append tasks that raft waits for. LogBytes includes their entries only after Appended.
func (n *Node) UnwrittenBytes() int64 { return n.unwritten }

// noteChange updates lastChange for new entries, which replace the log from the index of entries[0] onward.
func (n *Node) noteChange(entries []*raftpb.Entry) {
	n.lastChange = min(n.lastChange, entries[0].GetIndex()-1)
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal {
			n.lastChange = e.GetIndex()
		}
	}
}

// Appended hands a task back to the Node after its batch is written, and synced if MustSync is
// set.
func (n *Node) Appended(a *Append) error {
	if s := a.Snapshot; s != nil {
		n.installed(s)
	}
	n.log.append(a.Entries)
	n.unwritten -= a.bytes
	if a.MustSync && a.HardState != nil {
		n.ready = n.gate.open(n.ready, a.HardState.GetTerm())
		n.durableCommit = max(n.durableCommit, a.HardState.GetCommit())
	}
	if a.CommitsChange {
		n.revealCommit()
	}
	onlyCommits := a.HardState != nil && !a.MustSync
	for _, m := range a.responses {
		if m.GetTo() == raft.None {
			continue // see learnCommit
		}
		if m.GetTo() != n.id {
			if repeated := n.acked.repeatedBy(m, n.activity.now); !repeated || !onlyCommits {
				n.ready = n.gate.pass(n.ready, []*raftpb.Message{m})
			}
			continue
		}
		// A leader that was removed during the write is no longer counted.
		if err := n.raw.Step(m); err != nil && !errors.Is(err, raft.ErrStepPeerNotFound) {
			return fmt.Errorf("raft: append response: %w", err)
		}
	}
	return nil
}

// Applied hands a task back to the Node after its entries are applied. changes has the decision of the state
// machine for each configuration change among them, in order; a refused change has the node ID 0. Applied
// returns the configuration after the entries, or nil if there was no change or a snapshot is being
// installed.
func (n *Node) Applied(a *Apply, changes []*raftpb.ConfChange) (*raftpb.ConfState, error) {
	var conf *raftpb.ConfState
	var followers []Progress
	if len(changes) > 0 {
		followers = n.Progress()
	}
	for _, c := range changes {
		if n.installing > 0 {
			break // raft has the newer configuration of the snapshot
		}
		conf = n.raw.ApplyConfChange(c)
	}
	last := a.Entries[len(a.Entries)-1]
	if last.GetIndex() <= n.applied {
		return nil, fmt.Errorf("raft: entry %d applied twice", last.GetIndex())
	}
	n.applied, n.appliedTerm = last.GetIndex(), last.GetTerm()
	n.final = max(n.final, n.applied)
	for _, m := range a.responses {
		if err := n.raw.Step(m); err != nil {
			return nil, fmt.Errorf("raft: apply response: %w", err)
		}
	}
	if conf != nil {
		slices.Sort(conf.Voters)
		slices.Sort(conf.Learners)
		n.configured(conf)
		n.promised = n.raw.BasicStatus().HardState.GetCommit()
		n.prepareRemovalMessages(followers)
		n.noteRemoval(a.Entries, followers)
	}
	return conf, nil
}

// installed records that this member has the state of a snapshot.
func (n *Node) installed(s *raftpb.SnapshotMetadata) {
	n.log.reset(s.GetIndex(), s.GetTerm())
	n.applied, n.appliedTerm, n.final = s.GetIndex(), s.GetTerm(), s.GetIndex()
	n.installing--
	n.configured(s.GetConfState())
}

// configured records the configuration in force.
func (n *Node) configured(conf *raftpb.ConfState) {
	was := isMember(n.conf, n.id)
	n.conf, n.confIndex = conf, n.applied
	n.learner = slices.Contains(conf.GetLearners(), n.id)
	n.departure.removed = !isMember(conf, n.id) && (was || n.departure.removed)
}

func isMember(c *raftpb.ConfState, id uint64) bool {
	return slices.Contains(c.GetVoters(), id) || slices.Contains(c.GetLearners(), id)
}
