package member

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// Follow corrects the members from a database of upstream 3.4 or 3.5, where only raft's configuration counts.
// Such a database may have the members of the cluster from which it was restored, and may lack a promotion.
//
// Follow drops the members that are not in c, and promotes the learners that are voters in c. It returns the IDs of
// both. It fails if a voter of c is neither a member nor removed.
func (v *View) Follow(c *raftpb.ConfState) (corrected []uint64, err error) {
	for _, id := range c.GetVoters() {
		if !v.IsRemoved(id) && !slices.ContainsFunc(v.Members, func(m Member) bool { return m.ID == id }) {
			return nil, fmt.Errorf("member %x is a voter, but is missing in the database", id)
		}
	}
	var kept []Member
	for _, m := range v.Members {
		voter := slices.Contains(c.GetVoters(), m.ID)
		known := voter || slices.Contains(c.GetLearners(), m.ID)
		if !known || voter && m.Learner {
			corrected = append(corrected, m.ID)
		}
		if m.Learner = m.Learner && !voter; known {
			kept = append(kept, m)
		}
	}
	v.Members = kept
	return corrected, nil
}
