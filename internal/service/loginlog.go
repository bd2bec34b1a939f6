package service

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"etcd.alt/api/errs"
	"etcd.alt/internal/access"
	"etcd.alt/internal/auth/password"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/rpc"
)

// authLines is the number of log lines a second for each message about logins. A flood of
// logins must not fill the disk.
const authLines = 10

// authLog writes log lines about logins, at most authLines a second for each message.
type authLog struct {
	once       sync.Once
	logger     *zap.Logger
	suppressed atomic.Int64 // lines dropped since the last written one
}

// warn writes a line unless there were too many in this second. The next line reports how many
// were suppressed.
func (l *authLog) warn(logger *zap.Logger, message string, fields ...zap.Field) {
	l.once.Do(func() {
		count := zapcore.SamplerHook(func(_ zapcore.Entry, d zapcore.SamplingDecision) {
			if d&zapcore.LogDropped != 0 {
				l.suppressed.Add(1)
			}
		})
		l.logger = logger.WithOptions(zap.WrapCore(func(c zapcore.Core) zapcore.Core {
			return zapcore.NewSamplerWithOptions(c, time.Second, authLines, 0, count)
		}))
	})
	if entry := l.logger.Check(zap.WarnLevel, message); entry != nil {
		if n := l.suppressed.Swap(0); n > 0 {
			fields = append(fields, zap.Int64("suppressed", n))
		}
		entry.Write(fields...)
	}
}

// logRefusal logs a login that was refused for its name or password, or because too many others
// wait. It never logs the password.
func (s *Service) logRefusal(a access.CallInfo, user string, err error) {
	if errors.Is(err, errs.AuthFailed) || errors.Is(err, errs.NoPasswordUser) || errors.Is(err, password.ErrBusy) {
		user = s.loginName(user)
		s.logins.warn(s.c.Logger, "login refused", zap.String("user-name", user[:min(len(user), loggedName)]),
			zap.String("remote-address", a.Conn().RemoteAddr().String()), zap.Error(err))
	}
}

// loginName returns the name of a login for the log and the audit log. If the name is not that of a user, the text after its
// first colon is hidden: etcdctl sends all of --user name:password as the name if it also has --password.
func (s *Service) loginName(name string) string {
	before, _, hasColon := strings.Cut(name, ":")
	if _, known := s.c.Machine.View().Auth.User(name); known || !hasColon {
		return name
	}
	return before + ":..."
}

// loggedName bounds the bytes of a user name in a log line. The name of a refused login can
// be anything.
const loggedName = 128

// answerSwitch returns the function that logs and answers c, a call that switches
// authentication on or off. It captures the address and the user now, because the call may have
// ended when the function runs.
func (s *Service) answerSwitch(c *rpc.Call, message string) func(*Service, *rpc.Call, *machine.Result) {
	fields := []zap.Field{zap.String("remote-address", c.Conn().RemoteAddr().String())}
	if user := s.access.UserName(c); user != "" {
		fields = append(fields, zap.String("user-name", user))
	}
	return func(s *Service, c *rpc.Call, r *machine.Result) {
		s.logins.warn(s.c.Logger, message, fields...)
		answerCompact(s, c, r)
	}
}
