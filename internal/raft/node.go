package raft

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Limits of one member. They bound memory, and upstream's members expect them of a peer.
const (
	maxMessageBytes     = 1 << 20  // entries in one append message; one batch of Propose may exceed it
	maxApplyBytes       = 8 << 20  // entries in one apply task
	maxUncommittedBytes = 64 << 20 // uncommitted entries that a leader accepts from other members
	maxInflightMessages = 512      // unacknowledged append messages to one peer
	maxInflightBytes    = 48 << 20 // entries in those messages, excluding maxUncountedBytes
	maxUncountedBytes   = 16 << 20 // unacknowledged proposals that the library does not count, see Propose
)

// MaxEntryBytes is the largest possible entry: the largest request that a member can be
// configured to accept.
const MaxEntryBytes = 64 << 20

// LargestMessage bounds the size of a message between members, without the files of a snapshot.
// A message has up to a few megabytes of entries, or a single entry that may be larger. The
// other fields of an entry and a message are a dozen numbers.
//
// Every limit on messages from other members must allow this size. If a follower always refused
// an entry in its leader's log, it could never receive the entries after it.
const LargestMessage = MaxEntryBytes + 4<<10

// Config has the initial state of a Node.
type Config struct {
	// ID is the ID of this member; it is not 0.
	ID uint64
	// ElectionTicks and HeartbeatTicks are timeouts, counted in calls of Tick.
	ElectionTicks, HeartbeatTicks int
	// PreVote makes a candidate ask the other members before it begins a new term.
	PreVote bool
	// PrevIndex and PrevTerm are those of the entry before the first of Entries.
	PrevIndex, PrevTerm uint64
	// Entries is the log as it was read from disk. The Node keeps the slice.
	Entries []*raftpb.Entry
	// HardState is the last one on disk, nil for none.
	HardState *raftpb.HardState
	// Applied is the last entry that the store has applied, and ConfState the configuration at
	// that entry.
	Applied   uint64
	ConfState *raftpb.ConfState
	// LacksProof, if set, reports whether a member runs a program that keeps no proof (proof.go). A follower asks such a leader for no
	// entry, because it may answer with a snapshot.
	LacksProof func(id uint64) bool
	// Logger receives the log of the library; nil drops it.
	Logger raft.Logger
}

// Node is the raft state machine of one member. One goroutine owns it; see the package comment.
type Node struct {
	id     uint64
	raw    *raft.RawNode
	log    *Log
	gate   gate
	logger raft.Logger
	ready  []*raftpb.Message // messages that have passed the gate
	out    Output            // the other work that was collected for Ready

	applied uint64
	// appliedTerm is the term of the last applied entry. A leader accepts ReadIndex only if that is its current
	// term.
	appliedTerm uint64
	conf        *raftpb.ConfState // the configuration at the applied index
	confIndex   uint64            // no applied entry after this index has changed the configuration
	learner     bool
	departure   departure
	// promised is the commit index at the time when the last configuration change was applied. A voter that the
	// change removed may have acknowledged requests up to that index; see CanReadLocally.
	promised uint64
	// final is an index up to which the log in memory never changes: these entries are
	// committed and on disk.
	final uint64

	// As of the last append task: the HardState, the last entry, and an index after which the log
	// has no configuration change.
	term, vote, commit uint64
	given              uint64
	lastChange         uint64
	durableCommit      uint64 // a commit index that is on disk
	installing         int    // snapshots in unfinished append tasks
	unwritten          int64  // see UnwrittenBytes

	leader     leaderLog            // comparison with the latest leader other than this member
	lacksProof func(id uint64) bool // see Config.LacksProof
	// reads holds answered read barriers until the leader's log has been compared with this one.
	// The last one was requested in readTerm.
	reads    []Read
	readTerm uint64

	activity  activity
	uncounted uncounted
	ahead     uint64   // a member that has acknowledged entries which this leader has not sent
	sending   uint64   // the receiver of a snapshot, until it has caught up to the snapshot's index
	receiver  uint64   // the member that the last offered snapshot was sent to
	failed    []uint64 // members with a failed snapshot of which the library does not know yet
	transfer  transfer
	repeats   repeats
	empties   emptyAppends
	acked     sentAck
	removals  []*raftpb.Message // final appends for members that were just removed; see RemovalMessages
}

// New builds a Node. It refuses a log that cannot belong to the applied state. The caller has
// compared the store with the log, so such an error means that one of them was lost.
func New(c Config) (*Node, error) {
	if c.ID == 0 {
		return nil, errors.New("raft: member id is 0")
	}
	log := newLog(c.PrevIndex, c.PrevTerm, c.Entries)
	hard := &raftpb.HardState{}
	if c.HardState != nil {
		hard = proto.Clone(c.HardState).(*raftpb.HardState)
	}
	// A HardState that changes only Commit needs no sync, so the store may be ahead of the one
	// on disk. Applied entries were committed.
	if hard.GetCommit() < c.Applied {
		hard.Commit = new(c.Applied)
	}
	if hard.GetCommit() > log.last() {
		return nil, fmt.Errorf("raft: commit index %d is above the last entry %d: %w", hard.GetCommit(), log.last(), ErrLogLost)
	}
	if c.Applied < c.PrevIndex {
		return nil, fmt.Errorf("raft: applied index %d is below the log, which begins after %d", c.Applied, c.PrevIndex)
	}
	appliedTerm, err := log.Term(c.Applied)
	if err != nil {
		return nil, fmt.Errorf("raft: applied index %d: %w", c.Applied, err)
	}
	log.hardState = hard
	log.confState = c.ConfState
	if log.confState == nil {
		log.confState = &raftpb.ConfState{}
	}
	logger := c.Logger
	if logger == nil {
		logger = discard{}
	}
	raw, err := raft.NewRawNode(&raft.Config{
		ID:                        c.ID,
		ElectionTick:              c.ElectionTicks,
		HeartbeatTick:             c.HeartbeatTicks,
		Storage:                   log,
		Applied:                   c.Applied,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             maxMessageBytes,
		MaxCommittedSizePerReady:  maxApplyBytes,
		MaxUncommittedEntriesSize: maxUncommittedBytes,
		MaxInflightMsgs:           maxInflightMessages,
		MaxInflightBytes:          maxInflightBytes,
		CheckQuorum:               true,
		PreVote:                   c.PreVote,
		StepDownOnRemoval:         true,
		Logger:                    logger,
	})
	if err != nil {
		return nil, fmt.Errorf("raft: %w", err)
	}
	n := &Node{
		id:          c.ID,
		raw:         raw,
		log:         log,
		gate:        gate{synced: c.HardState.GetTerm()},
		conf:        log.confState,
		confIndex:   c.Applied,
		applied:     c.Applied,
		appliedTerm: appliedTerm,
		final:       hard.GetCommit(),
		given:       log.last(),
		logger:      logger,
		lacksProof:  c.LacksProof,
		transfer:    transfer{repeatTicks: c.ElectionTicks / 2},
		repeats:     repeats{},
		empties:     emptyAppends{},
		activity:    activity{last: map[uint64]int64{}, accepted: map[uint64]acceptance{}, election: int64(c.ElectionTicks)},
		term:        c.HardState.GetTerm(),
		vote:        c.HardState.GetVote(),
		commit:      hard.GetCommit(),
	}
	n.durableCommit = n.commit
	if len(log.entries) > 0 {
		n.noteChange(log.entries)
	}
	n.learner = slices.Contains(n.conf.GetLearners(), n.id)
	n.prove()
	return n, nil
}

// Tick advances the logical clock.
func (n *Node) Tick() {
	n.activity.now++
	n.reportFailed()
	n.raw.Tick()
	n.repeatTimeoutNow()
}

// Campaign begins an election now.
func (n *Node) Campaign() error { return n.raw.Campaign() }

// CampaignAlone begins an election if this member is the only voter and is still a follower. No
// other member could begin one.
func (n *Node) CampaignAlone() error {
	if !n.IsSoleVoter() || n.raw.BasicStatus().RaftState != raft.StateFollower {
		return nil
	}
	return n.Campaign()
}

// Step processes a message from another member. The Node keeps the message. Raft drops messages that it cannot
// use, such as a proposal while there is no leader, or a response from a sender that is not a member. An error
// means that this member must stop: it has lost entries of its log, or has committed entries that its leader
// does not have.
//
// The caller must have refused messages that make the library panic: a context of an unexpected
// length, or a type that is never sent.
func (n *Node) Step(m *raftpb.Message) error {
	s := n.Status()
	n.activity.note(m.GetFrom())
	switch m.GetType() {
	case raftpb.MsgHeartbeat, raftpb.MsgApp, raftpb.MsgSnap:
		var err error
		if m, err = n.examine(m, s); err != nil || m == nil {
			return err
		}
	case raftpb.MsgAppResp:
		if !m.GetReject() || isRequest(m) { // after a lost append, all appends behind it are rejected
			delete(n.repeats, m.GetFrom())
		}
		if !m.GetReject() {
			n.activity.accept(m.GetFrom(), m.GetIndex())
		}
		if n.exceeds(m, s) {
			return nil
		}
		if n.hasForgotten(m) {
			if s.IsLeader && m.GetTerm() == s.Term {
				n.show(m.GetFrom())
			}
			return nil
		}
	case raftpb.MsgVote, raftpb.MsgPreVote:
		if n.lacksCommitted(m) {
			return nil
		}
		n.tellCommit(m, s.Term)
	case raftpb.MsgHeartbeatResp:
		n.learnCommit(m, s)
	case raftpb.MsgReadIndex:
		// A sole voter would answer before an entry of its own term is committed. The follower
		// asks again. With other voters, the library waits for that entry.
		if s.IsLeader && n.appliedTerm != s.Term && n.IsSoleVoter() {
			return nil
		}
	}
	_ = n.raw.Step(m) // the error only reports a dropped message
	return nil
}

// ReportUnreachable reports that messages to a member were lost.
func (n *Node) ReportUnreachable(id uint64) {
	delete(n.repeats, id)
	delete(n.empties, id)
	n.raw.ReportUnreachable(id)
}
