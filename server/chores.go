package server

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"etcd.alt/api/errs"
	"etcd.alt/internal/compactor"
	"etcd.alt/internal/store"
)

// untilStop returns a context for a routine in the background. It ends when the member stops.
func (m *Member) untilStop() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	m.background.Go(func() {
		select {
		case <-m.stopTicks:
			cancel()
		case <-ctx.Done():
		}
	})
	return ctx, cancel
}

// routineTick calls the replica's Tick once per heartbeat interval. If the replica ends with an error,
// routineTick reports it through Failed.
func (m *Member) routineTick() {
	t := time.NewTicker(m.config.HeartbeatInterval)
	defer t.Stop()
	delays := newDelays(m.logger, m.config.HeartbeatInterval, m.counts.LateHeartbeat, time.Now())
	for {
		select {
		case <-t.C:
			delays.note(time.Now(), m.replica.Status())
			m.replica.Tick()
		case <-m.replica.Done():
			if err := m.ended(); err != nil {
				m.fail(err)
			}
			return
		case <-m.stopTicks:
			return
		}
	}
}

// lookInterval is the time between two measurements of the free space, which cost one or two system
// calls. Writes admitted between two measurements are deducted from the last result.
const lookInterval = 250 * time.Millisecond

// flushLooks is the number of measurements between two flushes of the store while space is
// low.
const flushLooks = 4

// quotaLooks is the number of measurements between two retries of the alarm NOSPACE.
const quotaLooks = 8

// retryLooks is the number of measurements between two retries after a failure to free space.
const retryLooks = int(time.Minute / lookInterval)

// routineLook measures the free disk space. While space is low, it flushes the store regularly:
// only after a flush can compactions free space and old log segments be deleted. It also checks the quota after writes beyond it,
// and runs an idleFlush.
func (m *Member) routineLook() {
	t := time.NewTicker(lookInterval)
	defer t.Stop()
	var rewritten, overQuota uint64
	var idle idleFlush
	wasLow := false
	for looks := 0; ; looks++ {
		select {
		case <-t.C:
			m.look()
			m.shedArchive()
			m.space.KeepReserve()
			if n := m.state.View().OverQuota; n != overQuota {
				overQuota = n
				m.service.CheckQuota()
			} else if looks%quotaLooks == 0 {
				m.service.RetryQuota()
			}
			if s := m.state.Data.Store(); m.space.Low() && looks%flushLooks == 0 && !s.MayStall() {
				m.startFlush(s)
				m.rewrite(&rewritten, t.C)
				s.Reclaim()
			}
			if m.memory != nil && looks%flushLooks == 0 {
				if s := m.state.Data.Store(); idle.due(m.state.View().Keys.InUse, m.memory.Free(), s.MayStall) {
					m.startFlush(s)
				}
			}
			low := m.space.Low()
			if wasLow && !low {
				m.state.Data.Store().Reclaim()
			}
			wasLow = low
			if looks%retryLooks == 0 {
				m.state.Data.Store().RetryReclaim()
				m.state.RetryDeletions()
			}
		case <-m.replica.Done():
			return
		case <-m.stopTicks:
			return
		}
	}
}

// startFlush starts a flush of the store. An error stops the member.
func (m *Member) startFlush(s *store.Store) {
	if err := s.StartFlush(); err != nil && !errors.Is(err, store.ErrReplaced) {
		m.fail(err)
	}
}

// rewrite compacts the store if it is small, the disk has room for a copy, and there was a flush
// since the last rewrite. *done is the store's number of flushes at the last rewrite. By itself the
// engine compacts only after many deletions, which may never come while space is low. The
// compaction blocks routineLook, so meanwhile no put is admitted. Other members and other programs
// may still fill the disk, so rewrite checks the reserve at each tick.
func (m *Member) rewrite(done *uint64, ticks <-chan time.Time) {
	s := m.state.Data.Store()
	stored, err := s.DiskBytes()
	n := s.Flushes()
	if err != nil || n == *done || !m.space.RoomToRewrite(int64(stored)) {
		return
	}
	*done = n
	compacted := make(chan error)
	go func() { compacted <- s.Compact() }()
	for {
		select {
		case <-ticks:
			m.space.CheckReserve()
		case err := <-compacted:
			if err != nil && !errors.Is(err, store.ErrReplaced) {
				m.logger.Warn("failed to compact the store", zap.Error(err))
			}
			return
		}
	}
}

// look measures the free disk space. It also renews the size of the store that Status and the metrics report.
func (m *Member) look() {
	stored, err := m.state.DiskBytes()
	if err != nil {
		return // the store has failed and reports it itself
	}
	m.space.Look(int64(stored))
}

// routineCompact compacts the history according to policy, whenever this member is the leader.
func (m *Member) routineCompact(policy compactor.Policy) {
	ctx, cancel := m.untilStop()
	defer cancel()
	began := time.Now()
	t := time.NewTicker(policy.Pace())
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
		now := time.Since(began)
		at, ok := policy.Due(now, m.state.View().Keys.Revision)
		if !ok || !m.service.Leads() {
			continue
		}
		switch err := m.service.Compact(ctx, at); {
		case err == nil:
			m.logger.Info("compacted", zap.Int64("revision", at))
			policy.Done(now, at)
		case errors.Is(err, errs.Compacted):
			policy.Done(now, at)
		default:
			m.logger.Warn("failed to compact", zap.Int64("revision", at), zap.Error(err))
		}
	}
}

// compactions returns a callback for the start and the end of each compaction. The callback logs
// upstream's message when a compaction has freed its space.
func (m *Member) compactions() func(revision int64, ended bool) {
	began := map[int64]time.Time{} // by revision
	return func(revision int64, ended bool) {
		if !ended {
			began[revision] = time.Now()
			return
		}
		fields := []zap.Field{zap.Int64("compact-revision", revision)}
		if at, ok := began[revision]; ok { // else it began before the member started
			fields = append(fields, zap.Duration("took", time.Since(at)))
		}
		for one := range began {
			if one <= revision {
				delete(began, one)
			}
		}
		m.logger.Info("finished scheduled compaction", fields...)
	}
}
