package server

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"etcd.alt/api/errs"
)

// waitServing waits until the replica may serve clients. It closes m.replayed and then m.ready.
func (m *Member) waitServing(ctx context.Context) error {
	if err := m.waitReplica(ctx, m.replica.Replayed()); err != nil {
		return err
	}
	close(m.replayed)
	if err := m.waitReplica(ctx, m.replica.Serving()); err != nil {
		return err
	}
	close(m.ready)
	return nil
}

// await waits for m.replayed or m.ready, on any goroutine. It fails if the member stops or ctx ends first.
func (m *Member) await(ctx context.Context, step <-chan struct{}) error {
	select {
	case <-step:
		return nil
	case <-m.stopTicks:
		return errs.Stopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// waitReplica waits for a step of the replica's start, and logs why it waits. It returns the reason if the start fails.
func (m *Member) waitReplica(ctx context.Context, step <-chan struct{}) error {
	patience := time.NewTicker(waitReport)
	defer patience.Stop()
	for {
		select {
		case <-step:
			return nil
		case <-m.replica.Done():
			return m.ended()
		case err := <-m.failed:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-patience.C:
			m.sayWaiting()
		}
	}
}

// sayWaiting logs why clients must wait. If there is no leader, it also logs the last term and index of
// the raft log: after the loss of a majority, an operator should continue with the member that has the
// most recent log.
func (m *Member) sayWaiting() {
	s := m.replica.Status()
	fields := []zap.Field{
		zap.String("leader", fmt.Sprintf("%x", s.Leader)), zap.Uint64("term", s.Term),
		zap.Uint64("applied-index", s.Applied), zap.Uint64("commit-index", s.Commit),
	}
	why := "this member lags behind its leader"
	switch {
	case s.Leader == 0 && s.LastIndex == 0: // a member that joins does not know the leader as a member yet
		why = "this member has not received entries or a snapshot from a leader"
		fields = append(fields, hexID("member-id", m.state.Data.Identity.MemberID),
			zap.String("advice", "if the member was removed and added again, this ID is outdated: stop it, and delete its data"))
	case s.Leader == 0:
		why = "the members have no leader"
		fields = append(fields, zap.Uint64("last-term", s.LastTerm), zap.Uint64("last-index", s.LastIndex))
	case !s.Agrees:
		why = "the leader has not shown yet that it has all that this member has committed"
	case s.Applied == s.Commit:
		why = "the last entries of the log are not committed"
	}
	m.logger.Warn("clients are not served yet: "+why, fields...)
}

// waitReport is the time between two calls of sayWaiting.
const waitReport = 5 * time.Second
