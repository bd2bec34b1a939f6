package member

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
)

// change is the context of a configuration change: the member, and whether this is a promotion.
type change struct {
	Member
	Promote bool `json:"isPromote,omitempty"`
	// MaxLearners is the limit of the proposing member; 0 if it has logged none. Upstream and earlier versions ignore it.
	MaxLearners int `json:"maxLearners,omitempty"`
}

// Add returns the change that adds m, as a voter or a learner.
func Add(m Member) (*raftpb.ConfChange, error) {
	kind := raftpb.ConfChangeAddNode
	if m.Learner {
		kind = raftpb.ConfChangeAddLearnerNode
	}
	return newChange(kind, change{Member: m})
}

// AddLearner returns the change that adds m as a learner, unless the cluster has maxLearners learners. The change
// contains that limit, so a replay with another setting has the same result.
func AddLearner(m Member, maxLearners int) (*raftpb.ConfChange, error) {
	m.Learner = true
	return newChange(raftpb.ConfChangeAddLearnerNode, change{Member: m, MaxLearners: maxLearners})
}

// Update returns the change that sets the peer URLs of a member.
func Update(id uint64, peerURLs []string) (*raftpb.ConfChange, error) {
	return newChange(raftpb.ConfChangeUpdateNode, change{ID: id, PeerURLs: peerURLs})
}

// Promote returns the change that makes a learner a voter.
func Promote(id uint64) (*raftpb.ConfChange, error) {
	return newChange(raftpb.ConfChangeAddNode, change{ID: id, Promote: true})
}

// Remove returns the change that removes a member.
func Remove(id uint64) *raftpb.ConfChange {
	return &raftpb.ConfChange{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: new(id)}
}

func newChange(kind raftpb.ConfChangeType, context change) (*raftpb.ConfChange, error) {
	b, err := json.Marshal(context)
	if err != nil {
		return nil, fmt.Errorf("member: %w", err)
	}
	return &raftpb.ConfChange{Type: kind.Enum(), NodeId: new(context.ID), Context: b}, nil
}

// Change decodes and validates the configuration change in the data of an entry. It returns the next view and the
// change for raft. If the change is refused, its node id is 0 and err has the reason. If the data cannot be
// decoded, next and c are nil. maxLearners is the limit for a change that has none, and must be the same on every member.
func (v *View) Change(data []byte, maxLearners int) (next *View, c *raftpb.ConfChange, err error) {
	c = &raftpb.ConfChange{}
	if err := proto.Unmarshal(data, c); err != nil {
		return nil, nil, fmt.Errorf("member: configuration change: %w", err)
	}
	next, err = v.Decide(c, maxLearners)
	if err != nil {
		c.NodeId = proto.Uint64(0)
		return v, c, err
	}
	return next, c, nil
}

// Decide returns the view after a configuration change, or the reason for which the change is refused. Errors:
// errs.MemberExist, errs.MemberNotFound (for an unknown or removed member), errs.PeerURLExist,
// errs.MemberNotLearner, errs.TooManyLearners, and errs.MemberNotEnoughStarted for the removal of the last voter.
// Raft would panic on that removal, and again at every replay.
func (v *View) Decide(c *raftpb.ConfChange, maxLearners int) (*View, error) {
	id := c.GetNodeId()
	if v.IsRemoved(id) {
		return nil, errs.MemberNotFound
	}
	if c.GetType() == raftpb.ConfChangeRemoveNode {
		return v.remove(id)
	}
	var ch change
	if err := json.Unmarshal(c.GetContext(), &ch); err != nil {
		return nil, fmt.Errorf("member: context of a configuration change: %w", err)
	}
	if ch.ID != id {
		return nil, fmt.Errorf("member: configuration change for %x has the context of %x", id, ch.ID)
	}
	switch t := c.GetType(); {
	case t == raftpb.ConfChangeUpdateNode:
		return v.update(ch.Member)
	case t == raftpb.ConfChangeAddNode && ch.Promote:
		return v.promote(id)
	case t == raftpb.ConfChangeAddNode, t == raftpb.ConfChangeAddLearnerNode:
		ch.Learner = t == raftpb.ConfChangeAddLearnerNode
		return v.add(ch.Member, cmp.Or(ch.MaxLearners, maxLearners))
	default:
		return nil, fmt.Errorf("member: a configuration change of the unknown type %v", t)
	}
}

// ExceedsLearners reports whether Decide would refuse to add m with errs.TooManyLearners.
func (v *View) ExceedsLearners(m Member, maxLearners int) bool {
	_, err := v.add(m, maxLearners)
	return errors.Is(err, errs.TooManyLearners)
}

func (v *View) add(m Member, maxLearners int) (*View, error) {
	i, exists := v.find(m.ID)
	switch {
	case exists:
		return nil, errs.MemberExist
	case v.taken(m):
		return nil, errs.PeerURLExist
	case m.Learner && v.learners() >= maxLearners:
		return nil, errs.TooManyLearners
	}
	next := *v
	next.Members = slices.Insert(slices.Clone(v.Members), i, m)
	return &next, nil
}

func (v *View) remove(id uint64) (*View, error) {
	i, exists := v.find(id)
	if !exists {
		return nil, errs.MemberNotFound
	}
	rest := slices.Delete(slices.Clone(v.Members), i, i+1)
	if !slices.ContainsFunc(rest, func(m Member) bool { return !m.Learner }) {
		return nil, errs.MemberNotEnoughStarted
	}
	next := *v
	next.Members = rest
	at, _ := slices.BinarySearch(v.Removed, id)
	next.Removed = slices.Insert(slices.Clone(v.Removed), at, id)
	return &next, nil
}

// update sets the peer URLs of a member. It ignores the other fields of m.
func (v *View) update(m Member) (*View, error) {
	i, exists := v.find(m.ID)
	switch {
	case !exists:
		return nil, errs.MemberNotFound
	case v.taken(m):
		return nil, errs.PeerURLExist
	}
	next := *v
	next.Members = slices.Clone(v.Members)
	next.Members[i].PeerURLs = m.PeerURLs
	return &next, nil
}

func (v *View) promote(id uint64) (*View, error) {
	i, exists := v.find(id)
	switch {
	case !exists:
		return nil, errs.MemberNotFound
	case !v.Members[i].Learner:
		return nil, errs.MemberNotLearner
	}
	next := *v
	next.Members = slices.Clone(v.Members)
	next.Members[i].Learner = false
	return &next, nil
}

// taken reports whether another member has one of m's peer URLs.
func (v *View) taken(m Member) bool {
	return slices.ContainsFunc(v.Members, func(o Member) bool {
		return o.ID != m.ID && slices.ContainsFunc(m.PeerURLs, func(u string) bool { return slices.Contains(o.PeerURLs, u) })
	})
}

func (v *View) learners() (n int) {
	for _, m := range v.Members {
		if m.Learner {
			n++
		}
	}
	return n
}
