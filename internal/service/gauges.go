package service

import (
	"etcd.alt/internal/member"
	"etcd.alt/internal/replica"
)

// Gauges has the current values for the metrics of a member.
type Gauges struct {
	MemberID       uint64
	MemberIDs      []uint64 // of all members, including this one
	ClusterVersion string   // "" until it is decided
	Learner        bool
	Raft           replica.Status
	Applied        uint64 // index of the newest entry that can be read

	// ProposalsPending and ProposalsFailed are the results of replica.Core.Proposals.
	ProposalsPending int
	ProposalsFailed  uint64

	// Promoted counts the learners that this member has promoted as the leader.
	// PromotionsRefused counts the refused promotions by reason.
	Promoted          uint64
	PromotionsRefused map[string]uint64

	Revision, Compacted int64
	AuthRevision        uint64
	AuditDropped        uint64 // audit records that were not written
	Keys                int    // number of keys that exist at Revision
	InUse, Quota        int64  // bytes of records that are not compacted, and their limit; a quota of 0 means none
	Alarms              []member.Alarm
	LowSpace            bool   // writes are refused because the disk is nearly full
	LowMemory           bool   // the same for the memory
	DiskBytes           uint64 // the size of the store's files
}

// Gauges returns the current values. It does not wait for the disk, because alerts about a slow disk depend on it.
func (s *Service) Gauges() Gauges {
	view := s.c.Machine.View()
	g := Gauges{
		MemberID:       s.c.MemberID,
		ClusterVersion: view.Members.Version,
		Raft:           s.c.Replica.Status(),
		Applied:        view.Applied,
		Revision:       view.Keys.Revision,
		Compacted:      view.Keys.Compacted,
		AuthRevision:   view.Auth.Revision,
		Keys:           view.Keys.Keys(),
		InUse:          inUse(view),
		Quota:          int64(s.c.Quota),
		Alarms:         view.Members.Alarms,
		LowSpace:       s.c.Space.Low(),
		LowMemory:      s.c.Memory.Trouble() != "",
	}
	if s.c.Audit != nil {
		g.AuditDropped = s.c.Audit.Dropped()
	}
	for _, m := range view.Members.Members {
		g.MemberIDs = append(g.MemberIDs, m.ID)
		g.Learner = g.Learner || m.ID == s.c.MemberID && m.Learner
	}
	g.ProposalsPending, g.ProposalsFailed = s.c.Replica.Proposals()
	g.Promoted, g.PromotionsRefused = s.promotions.read()
	g.DiskBytes = s.c.Machine.KnownBytes()
	return g
}
