package server

import (
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"etcd.alt/internal/replica"
)

// delays logs late heartbeats and slow read barriers, in upstream's words. It belongs to one goroutine.
type delays struct {
	logger   *zap.Logger
	interval time.Duration // of heartbeats
	late     func()        // counts a late heartbeat

	ticked                 time.Time // of the previous call of note
	slowReads, failedReads uint64    // see replica.Status
}

func newDelays(logger *zap.Logger, interval time.Duration, late func(), now time.Time) *delays {
	return &delays{logger: oncePer(slowPause, logger), interval: interval, late: late, ticked: now}
}

// note is called before each tick, with the status of the replica.
func (d *delays) note(now time.Time, s replica.Status) {
	if took := now.Sub(d.ticked); took > 2*d.interval && s.IsLeader && !s.CanReadLocally { // a sole voter needs no heartbeats
		d.late()
		d.logger.Warn("leader failed to send out heartbeat on time; the process was paused, or is short of CPU",
			zap.Duration("heartbeat-interval", d.interval), zap.Duration("took", took))
	}
	if s.SlowReads > d.slowReads {
		d.logger.Warn("waiting for ReadIndex response took too long, retrying", hexID("leader-id", s.Leader))
	}
	if s.FailedReads > d.failedReads {
		d.logger.Warn("timed out waiting for read index response", hexID("leader-id", s.Leader))
	}
	d.ticked, d.slowReads, d.failedReads = now, s.SlowReads, s.FailedReads
}

// unhealthyPause is the least time between two lines about failed health checks. Any client can request a check.
const unhealthyPause = 10 * time.Second

// unhealthy returns a function for web.Options.Unhealthy.
func (m *Member) unhealthy() func(path, reason string) {
	logger := oncePer(unhealthyPause, m.logger)
	return func(path, reason string) {
		logger.Warn("health check failed", zap.String("path", path), zap.String("reason", reason))
	}
}

// oncePer returns a logger that writes each message at most once in a period.
func oncePer(period time.Duration, logger *zap.Logger) *zap.Logger {
	return logger.WithOptions(zap.WrapCore(func(c zapcore.Core) zapcore.Core { return zapcore.NewSamplerWithOptions(c, period, 1, 0) }))
}
