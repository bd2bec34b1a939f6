package service

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/member"
	"etcd.alt/internal/proposer"
	"etcd.alt/internal/rpc"
)

// memberPromote serves Cluster.MemberPromote. Only the leader knows how much of the log
// a learner has, so a follower asks the leader.
func (s *Service) memberPromote(ctx context.Context, stream *rpc.Stream) error {
	var r etcdserverpb.MemberPromoteRequest
	if err := receive(stream, &r); err != nil {
		return err
	}
	if err := s.Promote(ctx, r.ID, s.access.CredentialOf(stream)); err != nil {
		return toStatus(err)
	}
	return stream.Send(&etcdserverpb.MemberPromoteResponse{Header: s.protoHeader(0), Members: s.members()})
}

// Promote makes a learner a voter: here if this member leads, else at the leader, which
// gets the caller's credential. When Promote returns nil, this member has applied the
// promotion.
//
// The answer of the leader may be lost after it has proposed the promotion. So the call also
// succeeds if the learner has become a voter since the call began. If the outcome stays
// unknown, the error is errs.Timeout, and the caller may try again.
func (s *Service) Promote(ctx context.Context, id uint64, caller access.Credential) error {
	before, _ := s.c.Machine.View().Members.Get(id)
	limited, cancel := context.WithTimeout(ctx, promoteTimeout)
	defer cancel()
	err := s.promoteAnywhere(limited, id, caller)
	if before.Learner && errors.Is(err, errs.MemberNotLearner) {
		err = s.proposer.Barrier(limited) // an earlier attempt has succeeded
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		err = proposer.ContextError(limited)
	}
	// The strict check of a later attempt may fail because an earlier attempt has added the voter.
	unsure := isLost(err) || errors.Is(err, errs.Unhealthy) || errors.Is(err, errs.MemberNotEnoughStarted)
	if unsure && before.Learner && s.isVoter(ctx, id) {
		return nil
	}
	return err
}

// promoteAnywhere calls PromoteHere, here or at the leader, until there is an answer.
func (s *Service) promoteAnywhere(ctx context.Context, id uint64, caller access.Credential) error {
	for sent := 0; ; {
		err := s.PromoteHere(ctx, id)
		if !errors.Is(err, errs.NotLeader) {
			return err
		}
		if leader, known := s.c.Machine.View().Members.Get(s.c.Replica.Status().Leader); known && leader.ID != s.c.MemberID {
			authorization := s.access.ForwardedAuthorization(ctx, caller, sent)
			sent++
			forward := func(ctx context.Context) error { return s.c.Peers.Promote(ctx, leader.PeerURLs, id, authorization) }
			if err := s.proposer.WhileLeads(ctx, leader.ID, forward); err == nil {
				return s.proposer.Barrier(ctx)
			} else if _, ok := errors.AsType[*errs.Error](err); ok {
				return err // the leader has refused it
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(forwardPause):
		}
	}
}

// isVoter reports whether a member has a vote. If this member cannot catch up with the
// cluster, it uses the membership that it knows.
func (s *Service) isVoter(ctx context.Context, id uint64) bool {
	_ = s.proposer.CatchUp(ctx)
	one, ok := s.c.Machine.View().Members.Get(id)
	return ok && !one.Learner
}

const (
	// promoteTimeout bounds a promotion, the search for a leader included.
	promoteTimeout = 7 * time.Second
	// forwardPause is the time between two tries to reach the leader.
	forwardPause = 100 * time.Millisecond
)

// PromoteFor is PromoteHere for a request that another member has forwarded with the authorization
// of its client. The client's user must have the role root.
func (s *Service) PromoteFor(ctx context.Context, id uint64, authorization string) error {
	by, err := s.access.PermissionsAfterBarrier(ctx, access.Authorized(authorization))
	if err == nil {
		err = by.Root()
	}
	if err != nil {
		return err
	}
	return s.PromoteHere(ctx, id)
}

// PromoteHere makes a learner a voter if this member leads. Errors: errs.NotLeader,
// errs.LearnerNotReady, those of mayAddVoter and of the change.
func (s *Service) PromoteHere(ctx context.Context, id uint64) error {
	err := s.promoteHere(ctx, id)
	s.promotions.count(err)
	return err
}

func (s *Service) promoteHere(ctx context.Context, id uint64) error {
	if err := s.awaitReady(ctx, id); err != nil {
		return err
	}
	change, err := member.Promote(id)
	if err != nil {
		return err
	}
	done := make(proposer.Waiter, 1)
	if err := s.offerChange(change, s.mayAddVoter, done); err != nil {
		return err
	}
	s.Kick()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// awaitReady returns nil when the learner has enough of the log. The progress that the leader
// publishes is that of its last tick, so a learner that has just caught up seems to lag. Before it
// refuses a learner, awaitReady therefore polls the progress for an election timeout, but at most
// for longestJudgement.
func (s *Service) awaitReady(ctx context.Context, id uint64) error {
	patience := time.NewTimer(min(s.c.Watch.ElectionTimeout, longestJudgement))
	defer patience.Stop()
	look := time.NewTicker(readyLook)
	defer look.Stop()
	for {
		err := s.ready(id)
		if !errors.Is(err, errs.LearnerNotReady) {
			return err
		}
		select {
		case <-look.C:
		case <-patience.C:
			return err
		case <-ctx.Done():
			return err
		}
	}
}

const (
	// readyLook is the time between two checks of a learner's progress.
	readyLook = 10 * time.Millisecond
	// longestJudgement limits the wait for a learner's progress if the election timeout is
	// long. kubeadm gives up a promotion after 2 s.
	longestJudgement = 1500 * time.Millisecond
)

// ready checks a learner's published progress, and its connection. A learner that has stopped keeps its progress, and its
// vote could be missing for a quorum.
func (s *Service) ready(id uint64) error {
	raft := s.c.Replica.Status()
	if !raft.IsLeader {
		return errs.NotLeader
	}
	if one, ok := s.c.Machine.View().Members.Get(id); !ok {
		return errs.MemberNotFound
	} else if !one.Learner {
		return errs.MemberNotLearner
	}
	var own, learner uint64
	for _, p := range raft.Progress {
		switch p.ID {
		case s.c.MemberID:
			own = p.Match
		case id:
			learner = p.Match
		}
	}
	if own == 0 || float64(learner) < float64(own)*readyShare || s.c.Peers.ActiveSince(id).IsZero() {
		return errs.LearnerNotReady
	}
	return nil
}

// readyShare is the fraction of the leader's log that a learner must have to be promoted.
const readyShare = 0.9

// promotions counts the promotions requested from this member as the leader, by outcome.
type promotions struct {
	mu struct {
		sync.Mutex
		done    uint64
		refused map[string]uint64
	}
}

func (p *promotions) count(err error) {
	if errors.Is(err, errs.NotLeader) {
		return // another member counts it
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.mu.done++
		return
	}
	if p.mu.refused == nil {
		p.mu.refused = map[string]uint64{}
	}
	p.mu.refused[reason(err)]++
}

// reason returns one of a small set of texts, fit for the label of a metric.
func reason(err error) string {
	if known, ok := errors.AsType[*errs.Error](err); ok {
		return known.Error()
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return "no answer in time"
	}
	return "other"
}

func (p *promotions) read() (done uint64, refused map[string]uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.done, maps.Clone(p.mu.refused)
}
