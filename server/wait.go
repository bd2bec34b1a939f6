package server

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"
)

// waitServing waits until the log is replayed and a leader is known.
func (m *Member) waitServing(ctx context.Context) error {
	patience := time.NewTicker(waitReport)
	defer patience.Stop()
	for {
		select {
		case <-m.replica.Serving():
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
	case s.Leader == 0:
		why = "the members have no leader"
		fields = append(fields, zap.Uint64("last-term", s.LastTerm), zap.Uint64("last-index", s.LastIndex))
	case !s.Agrees:
		why = "the leader has not shown yet that it has all that this member has committed"
	}
	m.logger.Warn("clients are not served yet: "+why, fields...)
}

// waitReport is the time between two calls of sayWaiting.
const waitReport = 5 * time.Second
