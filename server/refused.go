package server

import (
	"net"
	"sync"
	"time"

	"go.uber.org/zap"
)

// refusedLines limits the log lines per second about refused connections.
const refusedLines = 5

// refusals writes a line for each refused connection, up to a limit, so that an
// attacker cannot fill the log.
type refusals struct {
	message string
	logger  *zap.Logger
	now     func() time.Time

	mu struct {
		sync.Mutex
		second     time.Time // start of the second in which lines are counted
		lines      int
		suppressed int // since the last line
	}
}

func newRefusals(message string, logger *zap.Logger) *refusals {
	return &refusals{message: message, logger: logger, now: time.Now}
}

// note implements listen.Refused.
func (r *refusals) note(remote net.Addr, serverName string, err error) {
	r.mu.Lock()
	now := r.now()
	if now.Sub(r.mu.second) >= time.Second {
		r.mu.second, r.mu.lines = now, 0
	}
	if r.mu.lines == refusedLines {
		r.mu.suppressed++
		r.mu.Unlock()
		return
	}
	r.mu.lines++
	suppressed := r.mu.suppressed
	r.mu.suppressed = 0
	r.mu.Unlock()
	fields := []zap.Field{zap.Stringer("remote-addr", remote), zap.String("server-name", serverName), zap.Error(err)}
	if suppressed > 0 {
		fields = append(fields, zap.Int("suppressed", suppressed))
	}
	r.logger.Warn(r.message, fields...)
}
