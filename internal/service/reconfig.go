package service

import (
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/internal/member"
)

// steadyFor is how long a member must have been connected to count for
// --strict-reconfig-check.
const steadyFor = 5 * time.Second

// mayAddVoter returns an error if StrictReconfig is set and one more voter would endanger the
// quorum. A cluster with a single, started voter may always add another. Promotions are checked in
// the same way.
func (s *Service) mayAddVoter() error {
	voters, started := s.voters(0)
	if !s.c.StrictReconfig || len(voters) == 1 && started == 1 {
		return nil
	}
	quorum := quorumWithOneMore(voters)
	if started < quorum {
		return errs.MemberNotEnoughStarted
	}
	if s.connected(voters) < quorum {
		return errs.Unhealthy
	}
	return nil
}

// mayAddLearner treats the learner as a future voter. With StrictReconfig, it returns an error if the
// connected voters would not form a quorum of the larger cluster. A cluster with a single voter may
// always add a learner.
//
// It also checks --max-learners, to keep a refused learner out of the log: upstream and earlier versions would accept
// it in a replay with a higher limit. The call has passed a read barrier, so the view has all acknowledged changes.
func (s *Service) mayAddLearner(m member.Member) error {
	if s.c.Machine.View().Members.ExceedsLearners(m, s.c.Machine.MaxLearners()) {
		return errs.TooManyLearners
	}
	voters, _ := s.voters(0)
	if !s.c.StrictReconfig || len(voters) == 1 || s.connected(voters) >= quorumWithOneMore(voters) {
		return nil
	}
	return errs.Unhealthy
}

// quorumWithOneMore returns the quorum after one more voter was added.
func quorumWithOneMore(voters []uint64) int { return (len(voters)+1)/2 + 1 }

// mayRemove returns an error if the member is the last voter or, with StrictReconfig, is needed for the
// quorum.
func (s *Service) mayRemove(id uint64) error {
	one, ok := s.c.Machine.View().Members.Get(id)
	rest, started := s.voters(id)
	if ok && len(rest) == 0 {
		return errs.MemberNotEnoughStarted
	}
	if !s.c.StrictReconfig || !ok || one.Learner {
		return nil // an unknown member is refused when the change is applied
	}
	quorum := len(rest)/2 + 1
	if started < quorum {
		return errs.MemberNotEnoughStarted
	}
	if id != s.c.MemberID && s.c.Peers.ActiveSince(id).IsZero() {
		return nil // removing a member that is down cannot endanger the quorum
	}
	if s.connected(rest) < quorum {
		return errs.Unhealthy
	}
	return nil
}

// voters returns the IDs of the voters other than except, and the number of them that have ever
// started.
func (s *Service) voters(except uint64) (ids []uint64, started int) {
	for _, m := range s.c.Machine.View().Members.Members {
		if m.Learner || m.ID == except {
			continue
		}
		ids = append(ids, m.ID)
		if m.Name != "" {
			started++
		}
	}
	return ids, started
}

// connected counts the members in ids that have been connected to this member for at least
// steadyFor. This member counts if it is in ids.
func (s *Service) connected(ids []uint64) (n int) {
	for _, id := range ids {
		since := s.c.Peers.ActiveSince(id)
		if id == s.c.MemberID || !since.IsZero() && time.Since(since) >= steadyFor {
			n++
		}
	}
	return n
}
