package access

import (
	"context"
	"errors"
	"strings"

	"etcd.alt/api/errs"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/methods"
	"etcd.alt/internal/rpc"
)

// checkRule returns the reason to deny a call in a view, or nil. Errors: errs.InvalidAuthToken,
// UserEmpty, UserNotFound, PermissionDenied.
func (g *Guard) checkRule(required methods.Access, v *machine.View, c Credential) error {
	if required == methods.Open || required == methods.PerMessage || !v.Auth.Enabled {
		return nil
	}
	by, err := g.Permissions(v, c)
	if err != nil || required == methods.OptionalToken {
		return err
	}
	switch required {
	case methods.KnownUser, methods.PerKey:
		if c.unnamed {
			return errs.PermissionDenied // as with upstream; health checks take this error for a sign of life
		}
		return v.Auth.CheckUser(by.Subject)
	case methods.Root, methods.RootLinearizable:
		return by.Root()
	}
	return errs.PermissionDenied
}

// canValidate reports whether this member has applied enough of the log to validate the caller's credential; see
// errBehind.
func (g *Guard) canValidate(required methods.Access, v *auth.View, c Credential) bool {
	if required == methods.Open || required == methods.PerMessage {
		return true
	}
	_, err := g.subjectOf(v, c, false)
	return !errors.Is(err, errBehind)
}

// authorizeUnary wraps inline in the access check.
func (g *Guard) authorizeUnary(required methods.Access, inline func(*rpc.Call)) func(*rpc.Call) {
	var enter func(c *rpc.Call, who Credential, caughtUp bool)
	enter = func(c *rpc.Call, who Credential, caughtUp bool) {
		v := g.c.View()
		if caughtUp && v.Auth.Enabled && who.token != "" {
			if known, err := g.validateToken(v.Auth, who, true); err == nil {
				cacheAuth(c, known)
				who.cached = known
			}
		}
		if by, err := g.subjectOf(v.Auth, who, true); err == nil {
			noteUser(c, by.User)
		}
		err := g.checkRule(required, v, who)
		switch {
		case g.MaybeStale(err, caughtUp):
			g.c.AfterBarrier(c, func() { enter(c, who, true) })
		case err != nil:
			g.c.Fail(c, err)
		default:
			inline(c)
		}
	}
	if required == methods.RootLinearizable {
		return func(c *rpc.Call) {
			who := g.CredentialOf(c)
			noteCaller(c, who)
			g.c.AfterBarrier(c, func() { enter(c, who, true) })
		}
	}
	return func(c *rpc.Call) {
		v := g.c.View()
		if !v.Auth.Enabled {
			inline(c)
			return
		}
		if required == methods.PerKey && c.UserData() == nil { // the call is not audited
			if known := cachedAuthOf(c, v.Auth); known != nil && known.token.Good(g.clock.read(g.c.Now, c)) {
				c.SetUserData(known) // the token may expire while the call waits
				inline(c)
				return
			}
		}
		who := g.CredentialOf(c)
		noteCaller(c, who)
		if who.token == "" || required == methods.Open || required == methods.PerMessage {
			who.conn = nil // see connState
			enter(c, who, false)
			return
		}
		known, err := g.validateToken(v.Auth, who, false)
		switch {
		case errors.Is(err, errBehind):
			g.c.AfterBarrier(c, func() { enter(c, who, true) })
		case err != nil:
			g.c.Fail(c, err)
		case required == methods.PerKey: // the token names an existing user
			cacheAuth(c, known)
			inline(c)
		default:
			cacheAuth(c, known)
			who.cached = known
			enter(c, who, false)
		}
	}
}

// MaybeStale reports whether a request that was denied with err must be checked again after a barrier.
// This member may not yet have applied the entry that creates the user, grants the permission or
// disables authentication. caughtUp means that the check already ran after a barrier.
func (g *Guard) MaybeStale(err error, caughtUp bool) bool {
	if caughtUp || err == nil {
		return false
	}
	denied := errors.Is(err, errs.PermissionDenied) || errors.Is(err, errs.UserNotFound) || errors.Is(err, errs.UserEmpty)
	return denied && !g.c.Replica.CanReadLocally()
}

// RetryAfterBarrier runs check. If permission is denied and this member may lag behind the
// cluster, it waits until the member has caught up and runs check again.
func (g *Guard) RetryAfterBarrier(ctx context.Context, check func() error) error {
	err := check()
	if !g.MaybeStale(err, false) {
		return err
	}
	if err := g.c.Proposer.CatchUp(ctx); err != nil {
		return err
	}
	return check()
}

// authorizeStream wraps stream in the access check. The check runs after the request has
// arrived. A client could otherwise open a call, lose its permission, and then send the
// request.
func (g *Guard) authorizeStream(required methods.Access, path string, stream rpc.StreamHandler) rpc.StreamHandler {
	refuse := g.c.Status
	if strings.HasPrefix(path, "/v3") {
		refuse = UnknownError
	}
	return func(ctx context.Context, st *rpc.Stream) error {
		if required != methods.Open && required != methods.PerMessage {
			st.Await()
		}
		if required == methods.RootLinearizable && !g.c.Replica.CanReadLocally() {
			if err := g.c.Proposer.Barrier(ctx); err != nil {
				return refuse(err)
			}
		}
		v := g.c.View()
		if !v.Auth.Enabled {
			return stream(ctx, st)
		}
		who := g.CredentialOf(st)
		noteCaller(st, who)
		if required == methods.Open || required == methods.PerMessage {
			who.conn = nil // see connState
		}
		if !g.canValidate(required, v.Auth, who) {
			if err := g.c.Proposer.Barrier(ctx); err != nil {
				return refuse(err)
			}
		}
		v = g.c.View()
		if by, err := g.subjectOf(v.Auth, who, true); err == nil {
			noteUser(st, by.User)
		}
		err := g.RetryAfterBarrier(ctx, func() error {
			v = g.c.View()
			return g.checkRule(required, v, who)
		})
		if err != nil {
			return refuse(err)
		}
		if who.token != "" && v.Auth.Enabled {
			if known, err := g.validateToken(v.Auth, who, true); err == nil {
				cacheAuth(st, known)
			}
		}
		return stream(ctx, st)
	}
}
