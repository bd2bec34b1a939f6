package token

import (
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// The reasons to refuse a JWT, for the log. docs/auth.md explains them.
const (
	noJWT        = "not a JWT"
	tooLong      = "longer than 8 KiB"
	noKey        = "no key for its alg and kid"
	badSignature = "invalid signature"
	badClaims    = "invalid claims"
	noUsername   = "no username"
	noExpiry     = "no exp"
	expired      = "expired"
	notYet       = "not valid yet"
	otherIssuer  = "another issuer"
	otherReader  = "another audience"
	// UnknownUser is the reason to refuse a token of a user that does not exist.
	UnknownUser   = "unknown user"
	noRevision    = "no revision"
	outdated      = "older than its user, the password, or the last end of authentication"
	otherPassword = "made for another password or cluster"
)

// reasonInterval is the minimum time between two log lines with the same reason. Anyone can
// send tokens that are refused.
const reasonInterval = time.Minute

// reasons logs why tokens were refused.
type reasons struct {
	logger *zap.Logger
	mu     struct {
		sync.Mutex
		last map[string]time.Time // the time of the last line, by reason
	}
}

// log writes a line, unless there was one with the same reason within reasonInterval. Tokens
// expire all the time, so the reason expired is logged at debug level.
func (r *reasons) log(now time.Time, reason string, fields ...zap.Field) {
	level := zapcore.WarnLevel
	if reason == expired {
		level = zapcore.DebugLevel
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// The clock may have been set back.
	if last, ok := r.mu.last[reason]; ok && now.Sub(last).Abs() < reasonInterval {
		return
	}
	if r.mu.last == nil {
		r.mu.last = map[string]time.Time{}
	}
	r.mu.last[reason] = now
	r.logger.Log(level, "refused token", append(fields, zap.String("reason", reason))...)
}
