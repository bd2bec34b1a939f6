package peer

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

// admit returns an error for messages that break the protocol. Most of them would make the
// raft library panic, here or at another member. from is the member at the other end of the
// stream, or the sender that a post names.
func (t *Transport) admit(l *link, from uint64, m *raftpb.Message) error {
	err := admissible(m, from, t.cfg.ID)
	if err == nil && m.GetType() == raftpb.MsgProp {
		err = t.checkRequests(m.Entries)
	}
	t.refused(l, from, m, err)
	return err
}

// checkRequests calls Config.CheckProposal for the normal entries of a proposal. The entries of a leader are
// not checked: they are in its log already, and a follower that refuses one could never catch up.
func (t *Transport) checkRequests(entries []*raftpb.Entry) error {
	for _, e := range entries {
		if t.cfg.CheckProposal == nil || e.GetType() != raftpb.EntryNormal {
			continue
		}
		if err := t.cfg.CheckProposal(e.Data); err != nil {
			return fmt.Errorf("proposes a request that cannot be applied: %w", err)
		}
	}
	return nil
}

// admitSnapshot does the same as admit for the message before a snapshot.
func (t *Transport) admitSnapshot(l *link, from uint64, m *raftpb.Message) error {
	err := between(m, from, t.cfg.ID)
	if err == nil {
		err = checkSnapshot(m)
	}
	t.refused(l, from, m, err)
	return err
}

func (t *Transport) refused(l *link, from uint64, m *raftpb.Message, err error) {
	if err == nil {
		return
	}
	if l != nil {
		l.counts.refused.Add(1)
		l.counts.receivedFailures.Add(1)
	} else {
		t.unidentified.Add(1)
	}
	if t.saidRefused.now() {
		t.log.Warn("refused a message", zap.String("peer-id", formatID(from)), zap.Stringer("type", m.GetType()), zap.Error(err))
	}
}

// admissible is the check of admit. No MsgSnap passes it.
func admissible(m *raftpb.Message, from, to uint64) error {
	if err := between(m, from, to); err != nil {
		return err
	}
	if err := checkTerm(m); err != nil {
		return err
	}
	switch m.GetType() {
	case raftpb.MsgProp:
		if len(m.Entries) == 0 {
			return errors.New("message has no entries")
		}
		if err := checkEntries(m.Entries); err != nil {
			return err
		}
		return checkProposed(m.Entries)
	case raftpb.MsgApp:
		if err := checkPlaces(m); err != nil {
			return err
		}
		return checkEntries(m.Entries)
	case raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp:
		return checkContext(m.Context)
	case raftpb.MsgReadIndex, raftpb.MsgReadIndexResp:
		if len(m.Entries) != 1 {
			return fmt.Errorf("has %d entries instead of one, the request's id", len(m.Entries))
		}
		if n := len(m.Entries[0].Data); n < 8 {
			return fmt.Errorf("names its request with %d bytes, fewer than 8", n)
		}
		return checkContext(m.Context)
	case raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp,
		raftpb.MsgTimeoutNow:
		// Raft only compares the context of a vote with a constant, so any length is valid.
		return nil
	case raftpb.MsgSnap:
		return errors.New("snapshots need a post of their own")
	case raftpb.MsgTransferLeader:
		// A member that has just lost its leadership forwards its own request, with its term. If the request
		// is forwarded a second time, raft panics. Refusing it only makes the transfer time out.
		return errors.New("leadership transfers are not accepted from other members")
	}
	return fmt.Errorf("%v does not leave a member", m.GetType())
}

// between checks the sender and the recipient of a message.
func between(m *raftpb.Message, from, to uint64) error {
	if m.GetTo() != to {
		return fmt.Errorf("wrong recipient %s", formatID(m.GetTo()))
	}
	if m.GetFrom() == 0 || m.GetFrom() != from && !relayed(m.GetType()) {
		return fmt.Errorf("wrong sender %s", formatID(m.GetFrom()))
	}
	if len(m.Responses) > 0 {
		return errors.New("has responses, which are for a member's own storage")
	}
	return nil
}

// relayed reports whether a follower forwards messages of this type to the leader. A forwarded message keeps
// its original sender.
func relayed(t raftpb.MessageType) bool {
	return t == raftpb.MsgProp || t == raftpb.MsgReadIndex
}

// checkTerm checks that relayed messages have no term and that all others have one. Raft treats a
// message without a term as local, and cannot forward one with a term.
func checkTerm(m *raftpb.Message) error {
	if has, may := m.GetTerm() != 0, !relayed(m.GetType()); has != may {
		return fmt.Errorf("has the term %d", m.GetTerm())
	}
	return nil
}

// checkContext checks that a context is empty or has at least eight bytes. The leader reads eight
// bytes from the context that is echoed to it.
func checkContext(context []byte) error {
	if n := len(context); n != 0 && n < 8 {
		return fmt.Errorf("has a context of %d bytes, neither none nor 8", n)
	}
	return nil
}

// checkPlaces checks that the indexes of the entries are consecutive and that their terms do not
// decrease.
func checkPlaces(m *raftpb.Message) error {
	term := m.GetLogTerm()
	for i, e := range m.Entries {
		if want := m.GetIndex() + 1 + uint64(i); e.GetIndex() != want {
			return fmt.Errorf("has an entry with index %d where %d belongs", e.GetIndex(), want)
		}
		if e.GetTerm() < term {
			return fmt.Errorf("has an entry of term %d behind one of term %d", e.GetTerm(), term)
		}
		term = e.GetTerm()
	}
	if term > m.GetTerm() {
		return fmt.Errorf("has an entry of term %d, above its own term %d", term, m.GetTerm())
	}
	return nil
}

// checkEntries checks that configuration changes can be decoded and applied.
func checkEntries(entries []*raftpb.Entry) error {
	for _, e := range entries {
		var err error
		switch e.GetType() {
		case raftpb.EntryNormal:
		case raftpb.EntryConfChange:
			err = checkChange(e.Data)
		case raftpb.EntryConfChangeV2:
			err = checkChangeV2(e.Data)
		default:
			err = fmt.Errorf("type %d", e.GetType())
		}
		if err != nil {
			return fmt.Errorf("has an entry that cannot be applied: %w", err)
		}
	}
	return nil
}

// checkProposed refuses joint configurations. No member proposes them, and applying one would
// stop every member.
func checkProposed(entries []*raftpb.Entry) error {
	if slices.ContainsFunc(entries, func(e *raftpb.Entry) bool { return e.GetType() == raftpb.EntryConfChangeV2 }) {
		return errors.New("proposes a joint configuration")
	}
	return nil
}

func checkChange(data []byte) error {
	c := &raftpb.ConfChange{}
	if err := proto.Unmarshal(data, c); err != nil {
		return err
	}
	return checkChangeType(c.GetType())
}

func checkChangeV2(data []byte) error {
	if len(data) > large { // see plausible
		return fmt.Errorf("joint configuration of %d bytes, more than %d", len(data), large)
	}
	c := &raftpb.ConfChangeV2{}
	if err := proto.Unmarshal(data, c); err != nil {
		return err
	}
	if _, ok := raftpb.ConfChangeTransition_name[int32(c.GetTransition())]; !ok {
		return fmt.Errorf("transition %d", c.GetTransition())
	}
	for _, one := range c.Changes {
		if err := checkChangeType(one.GetType()); err != nil {
			return err
		}
	}
	return nil
}

func checkChangeType(t raftpb.ConfChangeType) error {
	if _, ok := raftpb.ConfChangeType_name[int32(t)]; !ok {
		return fmt.Errorf("change of type %d", t)
	}
	return nil
}

// checkSnapshot checks that raft can continue from the snapshot. Members use no joint
// configurations.
func checkSnapshot(m *raftpb.Message) error {
	if m.GetTerm() == 0 {
		return errors.New("has no term")
	}
	meta := m.GetSnapshot().GetMetadata()
	if meta.GetIndex() == 0 || meta.GetTerm() == 0 || meta.GetTerm() > m.GetTerm() {
		return fmt.Errorf("has a snapshot at index %d of term %d, and the term %d", meta.GetIndex(), meta.GetTerm(), m.GetTerm())
	}
	conf := meta.GetConfState()
	if len(conf.GetVoters()) == 0 {
		return errors.New("has a snapshot of a cluster without voters")
	}
	if len(conf.GetVotersOutgoing()) > 0 || len(conf.GetLearnersNext()) > 0 || conf.GetAutoLeave() {
		return errors.New("has a snapshot of a cluster between two configurations")
	}
	seen := map[uint64]bool{0: true}
	for _, ids := range [][]uint64{conf.GetVoters(), conf.GetLearners()} {
		for _, id := range ids {
			if seen[id] {
				return fmt.Errorf("has a snapshot with the member %s where it cannot be", formatID(id))
			}
			seen[id] = true
		}
	}
	return nil
}
