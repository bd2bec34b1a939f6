package member

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// Follow corrects the members from a database of upstream 3.4 or 3.5, where only raft's configuration counts.
// Such a database may have the members and the removals of the cluster from which it was restored, and may lack
// a promotion.
//
// Follow drops the members that are not in c. It promotes the voters of c, and forgets their removals. It returns the
// IDs of the members that it has dropped or promoted. It fails if a voter of c is missing.
func (v *View) Follow(c *raftpb.ConfState) (corrected []uint64, err error) {
	for _, id := range c.GetVoters() {
		if !slices.ContainsFunc(v.Members, func(m Member) bool { return m.ID == id }) {
			return nil, fmt.Errorf("member %x is a voter, but is missing in the database", id)
		}
	}
	v.Removed = slices.DeleteFunc(slices.Clone(v.Removed), func(id uint64) bool { return slices.Contains(c.GetVoters(), id) })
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
