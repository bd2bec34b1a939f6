// Package access decides whether a call may be served: whether this member can answer at
// present, and whether the caller has permission. It also writes the audit log.
//
// Package methods lists the access that each method requires. Permissions for keys are checked by the methods
// themselves, with CallerPermissions. If a check denies permission and this member may lag behind the cluster, the
// check is repeated after a read barrier.
package access

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/internal/audit"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/methods"
	"etcd.alt/internal/proposer"
	"etcd.alt/internal/replica"
	"etcd.alt/internal/rpc"
)

// Config has the parts and settings of a Guard. All fields must be set, except where noted.
type Config struct {
	// View returns the published state.
	View     func() *machine.View
	Replica  *replica.Replica
	Proposer *proposer.Proposer
	Users    *Users
	// ClientCertAuth takes the user from the common name of the client certificate if a call
	// has no token.
	ClientCertAuth bool
	// Audit is the audit log. Nil disables auditing.
	Audit *audit.Log
	// Now is the clock for the lifetime of tokens. Nil means time.Now.
	Now func() time.Time
	// AfterBarrier calls do when this member has applied everything that was acknowledged before the
	// call. If the barrier fails, AfterBarrier answers the call with the error instead.
	AfterBarrier func(c *rpc.Call, do func())
	// Fail answers a call with an error, and Status converts an error for a stream.
	Fail   func(*rpc.Call, error)
	Status func(error) error
}

// Guard checks the access of calls.
type Guard struct {
	c     Config
	clock clock // for the lifetime of tokens
}

// New returns a Guard.
func New(c Config) *Guard { return &Guard{c: c} }

// Checked wraps the handlers of m in two checks: whether this member can answer at present, and
// whether the caller has access.
func (g *Guard) Checked(m rpc.Method) rpc.Method {
	row := methods.Table[m.Path]
	required := row.Access
	if m.Inline != nil {
		inline := g.authorizeUnary(required, m.Inline)
		m.Inline = func(c *rpc.Call) {
			g.beginAudit(required, c)
			if g.c.Audit != nil && c.Finished() { // it may have ended before it had a record, so it must have no effect
				c.Fail(codes.DeadlineExceeded, context.DeadlineExceeded.Error())
				return
			}
			if err := g.precheck(&row, c); err != nil {
				g.c.Fail(c, err)
				return
			}
			inline(c)
		}
	}
	if m.Stream != nil {
		stream := g.authorizeStream(required, m.Path, m.Stream)
		m.Stream = func(ctx context.Context, st *rpc.Stream) error {
			g.beginAudit(required, st)
			if err := g.precheck(&row, st); err != nil {
				return g.c.Status(err)
			}
			return stream(ctx, st)
		}
	}
	return m
}

// UnknownError returns err with the code Unknown. Upstream's Lock and Election services call the
// other services as clients, and lose the code on the way.
func UnknownError(err error) error {
	if err == nil {
		return nil
	}
	return status.Error(codes.Unknown, err.Error())
}
