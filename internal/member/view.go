package member

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/etcdserverpb"
)

// View is the membership at one moment. It is immutable.
type View struct {
	// Members is ascending by id.
	Members []Member
	// Version is the cluster's version, such as "3.7.0"; empty until it is decided.
	Version string
	// Alarms has the raised alarms, ascending by member and type.
	Alarms []Alarm
	// Removed has the ids of former members, ascending. No new member gets such an id.
	Removed []uint64
	// Downgrade is the target of the running downgrade, such as "3.6.0"; empty without one.
	Downgrade string
}

// Get returns the member with id.
func (v *View) Get(id uint64) (Member, bool) {
	i, ok := v.find(id)
	if !ok {
		return Member{}, false
	}
	return v.Members[i], true
}

func (v *View) find(id uint64) (int, bool) {
	return slices.BinarySearchFunc(v.Members, id, func(m Member, id uint64) int { return cmp.Compare(m.ID, id) })
}

// ConfState returns the raft configuration with these members.
func (v *View) ConfState() *raftpb.ConfState {
	c := &raftpb.ConfState{}
	for _, m := range v.Members {
		if m.Learner {
			c.Learners = append(c.Learners, m.ID)
		} else {
			c.Voters = append(c.Voters, m.ID)
		}
	}
	return c
}

// SetAttributes returns the view with a member's new name and client URLs. It returns v if the member is unknown.
func (v *View) SetAttributes(r *etcdserverpb.ClusterMemberAttrSetRequest) *View {
	i, ok := v.find(r.GetMember_ID())
	if !ok {
		return v
	}
	next := *v
	next.Members = slices.Clone(v.Members)
	next.Members[i].Name = r.GetMemberAttributes().GetName()
	next.Members[i].ClientURLs = slices.Clone(r.GetMemberAttributes().GetClientUrls())
	return &next
}

// SetVersion returns the view with the cluster's new version.
func (v *View) SetVersion(r *etcdserverpb.ClusterVersionSetRequest) *View {
	next := *v
	next.Version = r.GetVer()
	return &next
}

// SetDowngrade returns the view after a downgrade has begun or ended.
func (v *View) SetDowngrade(r *etcdserverpb.DowngradeInfoSetRequest) *View {
	next := *v
	if next.Downgrade = ""; r.GetEnabled() {
		next.Downgrade = r.GetVer()
	}
	return &next
}

// IsRemoved reports whether id belongs to a removed member.
func (v *View) IsRemoved(id uint64) bool {
	_, ok := slices.BinarySearch(v.Removed, id)
	return ok
}
