package service

import (
	"errors"

	"go.uber.org/zap"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/member"
	"etcd.alt/internal/rpc"
)

// alarm serves Maintenance.Alarm. An unknown action changes nothing.
func (s *Service) alarm(c *rpc.Call) {
	var r etcdserverpb.AlarmRequest
	if !decoded(c, r.UnmarshalVT(c.Payload())) {
		return
	}
	switch r.Action {
	case etcdserverpb.AlarmRequest_ACTIVATE, etcdserverpb.AlarmRequest_DEACTIVATE:
		s.afterBarrier(c, func() {
			by, err := s.access.CallerPermissions(c)
			if err == nil {
				err = by.Root()
			}
			if err != nil {
				fail(c, err)
				return
			}
			s.propose(c, requestAlarm, by.Subject, answerAlarm)
		})
	case etcdserverpb.AlarmRequest_GET:
		s.linearizable(c, func() {
			view := s.c.Machine.View()
			c.Reply(s.alarms(view.Keys.Revision, machine.Alarms(view.Members, r.Alarm)))
		}, nil)
	default:
		c.Reply(s.alarms(s.c.Machine.View().Keys.Revision, nil))
	}
}

func answerAlarm(s *Service, c *rpc.Call, r *machine.Result) {
	c.Reply(s.alarms(r.Revision, r.Alarms))
}

func (s *Service) alarms(revision int64, list []member.Alarm) *etcdserverpb.AlarmResponse {
	res := &etcdserverpb.AlarmResponse{Header: s.protoHeader(revision)}
	for _, a := range list {
		res.Alarms = append(res.Alarms, &etcdserverpb.AlarmMember{MemberID: a.MemberID, Alarm: a.Type})
	}
	return res
}

// hasRoom reports whether quota, disk and memory have room for a request of this cost. If not, the caller
// refuses the request without proposing it. A request without cost always has room, because it may
// free space.
//
// If the quota is exceeded, hasRoom raises the alarm NOSPACE. If disk space or memory is low, it
// raises no alarm: only this member is affected, and writes resume as soon as there is space.
//
// copied is the number of bytes that the request copies from stored values. They count against the
// disk space, but not against the quota. kept is the number of bytes that stay in memory.
func (s *Service) hasRoom(cost, copied, kept int64) bool {
	if s.c.Quota.Exceeded(s.c.Machine.View().Keys.InUse, cost) {
		s.raiseNoSpace(cost)
		return false
	}
	return cost == 0 || s.c.Memory.Admit(kept) && s.c.Space.Admit(cost+copied)
}

// refuse fails a write with err. If that is errs.NoSpace while the alarm is being raised, the answer waits for the alarm.
func (s *Service) refuse(c *rpc.Call, err error) {
	if !errors.Is(err, errs.NoSpace) || !s.raising.hold(c) {
		fail(c, err)
	}
}

// CheckQuota raises the alarm NOSPACE if the data has filled this member's quota, and no member has that alarm. It
// is for writes that other members have admitted under a larger quota. It does not block.
func (s *Service) CheckQuota() {
	if v := s.c.Machine.View(); s.c.Quota.Exceeded(v.Keys.InUse, 1) && !v.Members.Alarmed(etcdserverpb.AlarmType_NOSPACE) {
		s.raiseNoSpace(1)
		s.Kick()
	}
}

// RetryQuota calls CheckQuota if a proposal of the alarm has failed since the last call. It does not block.
func (s *Service) RetryQuota() {
	if s.raising.failed.Swap(false) {
		s.CheckQuota()
	}
}

// raiseNoSpace proposes the alarm NOSPACE of this member, unless the alarm is already raised or its
// proposal is pending. It does not wait for the result.
//
// A member that lags may not have applied the compaction that freed the space. So a request of this cost must
// still exceed the quota after a barrier.
func (s *Service) raiseNoSpace(cost int64) {
	if members := s.c.Machine.View().Members; members.Raise(s.ownNoSpace()) == members || !s.raising.begin() {
		return
	}
	if s.c.Replica.CanReadLocally() {
		s.proposeNoSpace()
		return
	}
	if err := s.c.Replica.Read(overQuota{s, cost}); err != nil {
		raised{s}.Done(nil, err)
	}
	s.Kick()
}

// costSlack is about the most by which the cost of a request exceeds its size.
const costSlack = 64 << 10

// overQuota receives the result of the barrier of raiseNoSpace.
type overQuota struct {
	service *Service
	cost    int64
}

// Done implements replica.Caller.
func (o overQuota) Done(_ any, err error) {
	if s := o.service; err == nil && s.c.Quota.Exceeded(s.c.Machine.View().Keys.InUse, o.cost) {
		s.proposeNoSpace()
		return
	}
	raised{o.service}.Done(nil, err)
}

func (s *Service) ownNoSpace() member.Alarm {
	return member.Alarm{MemberID: s.c.MemberID, Type: etcdserverpb.AlarmType_NOSPACE}
}

func (s *Service) proposeNoSpace() {
	view, self := s.c.Machine.View(), s.ownNoSpace()
	s.c.Logger.Warn("database space exceeded: refusing writes until space is freed and the alarm NOSPACE is disarmed",
		zap.Int64("in-use-bytes", view.Keys.InUse), zap.Int64("quota-bytes", int64(s.c.Quota)))
	r := &etcdserverpb.InternalRaftRequest{
		Header: &etcdserverpb.RequestHeader{ID: s.proposer.NewID()},
		Alarm:  &etcdserverpb.AlarmRequest{Action: etcdserverpb.AlarmRequest_ACTIVATE, MemberID: self.MemberID, Alarm: self.Type},
	}
	data, err := r.MarshalVT()
	if err == nil {
		err = s.c.Replica.Propose(r.Header.ID, data, raised{s})
	}
	if err != nil {
		raised{s}.Done(nil, err)
		return
	}
	s.Kick()
}

// raised receives the result of raising an alarm. After a failure, the next write or RetryQuota tries again.
type raised struct{ service *Service }

// Done implements replica.Caller.
func (r raised) Done(_ any, err error) {
	if err != nil {
		r.service.c.Logger.Warn("failed to raise alarm NOSPACE", zap.Error(err))
	}
	for _, c := range r.service.raising.end() {
		fail(c, errs.NoSpace)
		c.Flush()
	}
	if err != nil {
		r.service.raising.failed.Store(true) // after end, so that the retry finds no pending proposal
	}
}
