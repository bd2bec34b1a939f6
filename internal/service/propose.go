package service

import (
	"errors"

	"etcd.alt/api/errs"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/rpc"
)

// proposed is a call that waits until its entry is applied.
type proposed struct {
	service *Service
	call    *rpc.Call
	answer  func(s *Service, c *rpc.Call, r *machine.Result)
	what    *replicated
	message []byte // the client's message, within the proposed data
	takes   footprint
	by      auth.Subject
}

// Done implements replica.Caller.
func (p *proposed) Done(result any, err error) {
	if err != nil && isLost(err) {
		p.service.pending.releaseLater(p.service.c.Replica, p.takes)
	} else {
		p.service.pending.release(p.takes)
	}
	p.service.noteProposal(p.call, p.what.kind, err)
	if p.service.authChanged(err, p.by) {
		p.service.workers.do(p.call, p.retry)
		return
	}
	if err != nil {
		if errors.Is(err, machine.ErrOverQuota) {
			p.service.raiseNoSpace(int64(len(p.message)) + costSlack)
		}
		p.service.refuse(p.call, err)
	} else {
		p.answer(p.service, p.call, result.(*machine.Result))
	}
	p.service.c.Answers.add(p.call)
}

// authChanged reports whether a proposal was refused because users have changed between the
// access checks at its proposal and at its application.
func (s *Service) authChanged(err error, by auth.Subject) bool {
	return errors.Is(err, errs.AuthOldRevision) || by.Revision == 0 && errors.Is(err, errs.UserEmpty)
}

// retry resolves the call's credential again and repeats the proposal, after authChanged has
// reported true. Each attempt sees at least one newer change of the users.
func (p *proposed) retry() {
	s, c := p.service, p.call
	if c.Finished() {
		fail(c, errs.Timeout) // the engine may not have answered it yet
		return
	}
	by, err := s.access.CallerPermissions(c)
	switch {
	case err == nil && by.Auth.Enabled && by.Subject.Revision == 0:
		err = errs.UserEmpty
	case err == nil && c.Now()-c.StartTime() > s.c.RequestTimeout:
		err = errs.AuthOldRevision // unlike errs.Timeout, it shows that the request had no effect
	}
	if err != nil {
		fail(c, err)
		return
	}
	s.proposePayload(c, p.what, p.message, p.takes, by.Subject, p.answer)
	s.Kick()
}

// propose proposes the payload of a call on behalf of a user. The callback answer is called with
// the result, possibly before propose returns.
func (s *Service) propose(c *rpc.Call, what *replicated, by auth.Subject, answer func(*Service, *rpc.Call, *machine.Result)) {
	s.proposePayload(c, what, c.Payload(), footprint{}, by, answer)
}

// proposeFor does the same as propose, for the caller's user in the published state.
func (s *Service) proposeFor(c *rpc.Call, what *replicated, answer func(*Service, *rpc.Call, *machine.Result)) {
	by, err := s.access.CallerPermissions(c)
	if err != nil {
		fail(c, err)
		return
	}
	s.propose(c, what, by.Subject, answer)
}

// proposePayload does the same as propose for an encoded request.
func (s *Service) proposePayload(c *rpc.Call, what *replicated, payload []byte, takes footprint, by auth.Subject, answer func(*Service, *rpc.Call, *machine.Result)) {
	if s.c.Admitted != nil {
		s.c.Admitted()
	}
	id := s.proposer.NewID()
	data, message := encodeReplicated(what.field, payload, id, by)
	if len(data) > s.c.MaxRequestBytes {
		fail(c, errs.RequestTooLarge)
		return
	}
	if !s.pending.admit(takes, s.freeMemory()) {
		fail(c, errs.TooManyRequests)
		return
	}
	if err := s.c.Replica.Propose(id, data, &proposed{s, c.Keep(), answer, what, message, takes, by}); err != nil {
		s.pending.release(takes)
		s.noteProposal(c, what.kind, err)
		fail(c, err)
	}
}

// noteProposal counts a finished proposal. A proposal that the state machine rejected counts as successful.
func (s *Service) noteProposal(c *rpc.Call, kind machine.Kind, err error) {
	lost := err != nil && isLost(err)
	s.counts.proposals[kind].of(!lost).Observe(0, c.Now()-c.StartTime())
}

func isLost(err error) bool {
	for _, lost := range [...]error{errs.Timeout, errs.ProposalDropped, errs.TooManyRequests, errs.Stopped} {
		if errors.Is(err, lost) {
			return true
		}
	}
	return false
}
