package server

import (
	"net"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"

	"etcd.alt/internal/service"
)

// slowPause is the least time between two lines about slow requests, so that a slow member is
// not slowed down by its log.
const slowPause = time.Second

// slowLines logs requests that take longer than a limit, with at most one line per slowPause. Each
// line has the number of requests suppressed since the previous one. Several goroutines may use it.
type slowLines struct {
	message string
	key     string // the name of the log field for limit
	limit   time.Duration
	logger  *zap.Logger
	now     func() time.Time

	mu         sync.Mutex
	last       time.Time // of the last line
	suppressed int       // slow requests since then that have no line
	longest    time.Duration
}

// note logs a slow request, with the fields returned by the callback describe. Within slowPause of the previous
// line, it only counts the request as suppressed.
func (s *slowLines) note(took time.Duration, describe func() []zap.Field) {
	s.mu.Lock()
	now := s.now()
	if now.Sub(s.last) < slowPause {
		s.suppressed++
		s.longest = max(s.longest, took)
		s.mu.Unlock()
		return
	}
	suppressed, longest := s.suppressed, s.longest
	s.last, s.suppressed, s.longest = now, 0, 0
	s.mu.Unlock()
	fields := append([]zap.Field{zap.Duration("took", took), zap.Duration(s.key, s.limit)}, describe()...)
	if suppressed > 0 {
		fields = append(fields, zap.Int("suppressed", suppressed), zap.Duration("longest-suppressed", longest))
	}
	s.logger.Warn(s.message, fields...)
}

// slowRequests returns a logger for slow applies and reads. It uses upstream's message.
func (m *Member) slowRequests() *slowLines {
	return &slowLines{message: "apply request took too long", key: "expected-duration", limit: m.config.WarningApplyDuration, logger: m.logger, now: time.Now}
}

// slowApplies returns a listener for batches of entries that take long to be applied. Its line
// describes the request that has made the most changes.
func (m *Member) slowApplies() (note func(took time.Duration, entries int, index uint64)) {
	lines := m.slowRequests()
	return func(took time.Duration, entries int, index uint64) {
		lines.note(took, func() []zap.Field {
			request, response := "", ""
			if largest := m.state.Largest(); largest.Data != nil {
				request = service.DescribeEntry(largest.Data)
				if largest.Result != nil {
					response = service.DescribeResult(largest.Result)
				}
			}
			return []zap.Field{
				zap.String("prefix", ""), zap.String("request", request), zap.String("response", response),
				zap.Int("entries", entries), zap.Uint64("applied-index", index),
			}
		})
	}
}

// slowReads returns a listener for reads that take long.
func (m *Member) slowReads() service.SlowReads {
	lines := m.slowRequests()
	return service.SlowReads{After: lines.limit, Log: func(took time.Duration, prefix string, describe func() (request, response string), err error) {
		lines.note(took, func() []zap.Field {
			request, response := describe()
			fields := []zap.Field{zap.String("prefix", prefix), zap.String("request", request), zap.String("response", response)}
			if err != nil {
				fields = append(fields, zap.Error(err))
			}
			return fields
		})
	}}
}

// slowSync is the duration above which a sync of the log is logged. Upstream has the same limit.
const slowSync = time.Second

// slowSyncs returns a function that runs a sync of the log, records its duration, and logs it if it was slow. It uses
// upstream's message.
func (m *Member) slowSyncs(now func() time.Time) (around func(sync func() error) error) {
	lines := &slowLines{message: "slow fdatasync", key: "expected-duration", limit: slowSync, logger: m.logger, now: now}
	return func(sync func() error) error {
		began := now()
		err := m.counts.AroundSync(sync)
		if took := now().Sub(began); took > slowSync {
			lines.note(took, func() []zap.Field { return nil })
		}
		return err
	}
}

// slowCall is a call that took long to be answered.
type slowCall struct {
	path   string
	remote net.Addr
	took   time.Duration
	code   codes.Code
}

// slowCalls queues the calls that are to be logged. If it is full, further calls are not
// logged.
type slowCalls chan slowCall

// mostSlowCalls limits the waiting calls.
const mostSlowCalls = 64

// note implements rpc.Options.Slow. It does not block.
func (c slowCalls) note(path string, remote net.Addr, took time.Duration, code codes.Code) {
	select {
	case c <- slowCall{path, remote, took, code}:
	default:
	}
}

// routineSlowCalls writes lines about calls until the member stops.
func (m *Member) routineSlowCalls(calls slowCalls) {
	lines := &slowLines{message: "a request took long to be answered", key: "warning-unary-request-duration", limit: m.config.WarningUnaryDuration, logger: m.logger, now: time.Now}
	for {
		select {
		case c := <-calls:
			lines.note(c.took, func() []zap.Field {
				return []zap.Field{zap.String("method", c.path), zap.Stringer("remote-address", c.remote), zap.Stringer("code", c.code)}
			})
		case <-m.stopTicks:
			return
		}
	}
}
