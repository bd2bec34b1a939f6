package service

import (
	"context"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/rpc"
)

// moveLeader serves Maintenance.MoveLeader.
func (s *Service) moveLeader(ctx context.Context, stream *rpc.Stream) error {
	var r etcdserverpb.MoveLeaderRequest
	if err := receive(stream, &r); err != nil {
		return err
	}
	if err := s.transferLeadership(ctx, r.TargetID); err != nil {
		return toStatus(err)
	}
	return stream.Send(&etcdserverpb.MoveLeaderResponse{})
}

// transferLeadership transfers leadership to a voter, and returns when the voter leads.
func (s *Service) transferLeadership(ctx context.Context, to uint64) error {
	one, ok := s.c.Machine.View().Members.Get(to)
	switch {
	case !s.c.Replica.Status().IsLeader:
		return errs.NotLeader
	case !ok || one.Learner:
		return errs.BadLeaderTransferee
	case to == s.c.MemberID:
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.c.RequestTimeout) // longer than the election timeout, which ends the transfer
	defer cancel()
	s.c.Replica.Transfer(to)
	look := time.NewTicker(transferLook)
	defer look.Stop()
	for s.c.Replica.Status().Leader != to {
		select {
		case <-look.C:
		case <-ctx.Done():
			return errs.TimeoutLeaderTransfer
		}
	}
	return nil
}

// transferLook is the time between two checks whether the target leads.
const transferLook = 5 * time.Millisecond
