package access

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/auth/token"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/rpc"
)

// CallInfo is the part of a call or a stream that identifies its caller.
type CallInfo interface {
	Metadata(key string) (string, bool)
	Conn() *rpc.Conn
	Path() string
	UserData() any
	SetUserData(any)
}

// Credential identifies the caller: by a token, or else by the name in a client certificate.
// The zero value has neither.
type Credential struct {
	token string
	name  string
	// unnamed means that the call has a client certificate without a common name.
	unnamed bool
	// conn is the state of the connection; nil for none.
	conn *connState
	// cached is the result of the access check; nil for none.
	cached *cachedAuth
	// now is the arrival time of the call. It is zero for streams: their token is checked at
	// the present time.
	now time.Time
	// lasting is the token with which the call has passed its access check; nil for none. For this
	// call, the token remains valid after it expires, but not after it is withdrawn.
	lasting *token.Token
	// unchecked is the token of a waiting call that has begun while auth was disabled; nil for none. It grants
	// nothing, and only shows the removal of the signing key.
	unchecked *token.Token
	// audited holds the call's audit record; nil if the call is not audited.
	audited *auditedCall
}

// HasToken reports whether the call has a token, valid or not.
func (c Credential) HasToken() bool { return c.token != "" }

// CredentialOf reads the credential of a call. The official client sends its token in the
// header "token", others in "authorization". Calls through the JSON gateway have no client
// certificate of their own.
func (g *Guard) CredentialOf(a CallInfo) Credential {
	call, _ := a.(*rpc.Call)
	if call != nil {
		if known := cachedAuthIn(call.UserData()); known != nil {
			return Credential{cached: known, token: known.text, lasting: known.token}
		}
	}
	c := Credential{}
	if call != nil {
		c.now = g.clock.read(g.c.Now, call)
	}
	c.conn, _ = a.Conn().State().(*connState)
	c.audited, _ = a.UserData().(*auditedCall)
	if t, ok := a.Metadata("token"); ok {
		c.token = cmp.Or(strings.TrimPrefix(t, "Bearer "), emptyToken)
	} else if t, ok := a.Metadata("authorization"); ok {
		c.token = cmp.Or(strings.TrimPrefix(t, "Bearer "), emptyToken)
	}
	if c.token != "" || !g.c.ClientCertAuth {
		return c
	}
	state := a.Conn().TLS()
	if state == nil || len(state.VerifiedChains) == 0 {
		return c
	}
	if _, gateway := a.Metadata("grpcgateway-accept"); !gateway {
		c.name = state.VerifiedChains[0][0].Subject.CommonName
		c.unnamed = c.name == ""
	}
	return c
}

// LastingCredentialOf returns the credential of a call that may take longer than its token
// lives, such as a lock. The call must have passed its access check, and must not have waited since.
func (g *Guard) LastingCredentialOf(a CallInfo) Credential {
	c := g.CredentialOf(a)
	if v := g.c.View().Auth; v.Enabled && c.token != "" {
		if known, err := g.validateToken(v, c, true); err == nil {
			c.lasting = known.token
		}
	}
	return c
}

// WaitingCredentialOf is LastingCredentialOf for a call that may wait without limit. It also finds the signing key
// while auth is disabled, because a token of another issuer may be valid after auth is enabled.
func (g *Guard) WaitingCredentialOf(a CallInfo) Credential {
	c := g.LastingCredentialOf(a)
	if c.lasting == nil && c.token != "" {
		c.unchecked, _ = g.c.Users.Tokens.Read(c.token) // an invalid token has no key
	}
	return c
}

// AwaitKeyRemoval blocks until the signing key of a waiting call is removed, and returns
// errs.InvalidAuthToken. It returns nil if ctx ends first, if the credential has no JWT, or if
// auth is disabled at the removal.
func (g *Guard) AwaitKeyRemoval(ctx context.Context, c Credential) error {
	for t := cmp.Or(c.lasting, c.unchecked); t != nil && t.KeyRemoved() != nil; {
		select {
		case <-t.KeyRemoved():
		case <-ctx.Done():
			return nil
		}
		v := g.c.View().Auth
		if !v.Enabled {
			return nil
		}
		// The new keys may accept the token, for example if its key only has another name.
		known, err := g.validateToken(v, c, true)
		if err != nil {
			return err
		}
		t = known.token
	}
	return nil
}

// CheckKey returns errs.InvalidAuthToken if auth is enabled and the signing key of a waiting call was removed. Unlike
// AwaitKeyRemoval, it also finds a removal that happened while auth was disabled.
func (g *Guard) CheckKey(c Credential) error {
	t := cmp.Or(c.lasting, c.unchecked)
	if t == nil || t.KeyRemoved() == nil || !t.Withdrawn() {
		return nil
	}
	_, err := g.subjectOf(g.c.View().Auth, c, true)
	return err
}

// WithoutToken returns a credential that names the user of a lasting credential, and stays valid
// when the token does not. Use it only to undo a write of the same call. Other credentials are
// returned unchanged.
func (c Credential) WithoutToken() Credential {
	if c.lasting == nil {
		return c
	}
	return Credential{name: c.lasting.User, audited: c.audited}
}

// UserName returns the user name of a call with a valid credential, "" for others.
func (g *Guard) UserName(a CallInfo) string {
	c := g.CredentialOf(a)
	if c.token == "" {
		return c.name
	}
	by, err := g.subjectOf(g.c.View().Auth, c, true)
	if err != nil {
		return ""
	}
	return by.User
}

// emptyToken stands for a token that was sent and is empty. It is never valid.
const emptyToken = "-"

// connState caches the token that was last validated on a connection. NewConnState creates it.
// A cached token needs no barrier. So a check that does not catch up with its token must not use the cache.
type connState struct{ last atomic.Pointer[cachedAuth] }

// cachedAuth is a token that was valid in a view. It does not keep the view in memory: a connection may
// stay idle long after the view has been replaced.
type cachedAuth struct {
	text    string
	token   *token.Token
	view    *auth.ID
	subject auth.Subject
}

// holdsIn reports whether the token was validated in v, and was not withdrawn since. The removal of a signing
// key does not change the view. c may be nil.
func (c *cachedAuth) holdsIn(v *auth.View) bool {
	return c != nil && c.view == v.ID() && !c.token.Withdrawn()
}

// NewConnState returns the state of a new connection, for rpc.Options.NewState.
func NewConnState(*rpc.Conn) any { return &connState{} }

// errBehind means that this member cannot validate a token yet: the token may belong to a later
// state. Callers that have already caught up treat the token as invalid.
var errBehind = errors.New("the token may be of a later state")

// subjectOf returns the user of a call under the auth state v: the zero Subject if auth is
// disabled or the call has no credential. Errors: errs.InvalidAuthToken, or errBehind if the
// token may be newer than v. caughtUp means that it cannot be newer.
func (g *Guard) subjectOf(v *auth.View, c Credential, caughtUp bool) (auth.Subject, error) {
	if !v.Enabled || c.token == "" && c.name == "" {
		return auth.Subject{}, nil
	}
	if c.token == "" {
		return auth.Subject{User: c.name, Revision: v.Revision}, nil
	}
	known, err := g.validateToken(v, c, caughtUp)
	if err != nil {
		return auth.Subject{}, err
	}
	return known.subject, nil
}

// validateToken validates the token of a credential, like subjectOf.
func (g *Guard) validateToken(v *auth.View, c Credential, caughtUp bool) (*cachedAuth, error) {
	if c.cached.holdsIn(v) {
		return c.cached, nil // it was valid when the call arrived
	}
	now := c.now
	if now.IsZero() {
		now = g.clock.read(g.c.Now, nil)
	}
	var t *token.Token
	if c.conn != nil && c.lasting == nil {
		if last := c.conn.last.Load(); last != nil && last.text == c.token && last.token.Good(now) {
			if last.view == v.ID() {
				return last, nil
			}
			t = last.token
		}
	}
	if t == nil && c.lasting != nil && !c.lasting.Withdrawn() {
		t = c.lasting
	}
	if t == nil {
		var err error
		if t, err = g.c.Users.Tokens.Read(c.token); err != nil {
			if errors.Is(err, token.ErrUnknown) && !caughtUp {
				return nil, errBehind
			}
			return nil, errs.InvalidAuthToken
		}
	}
	if t.Revision > v.Revision && !caughtUp {
		return nil, errBehind
	}
	u, ok := v.User(t.User)
	reason := token.UnknownUser
	switch {
	case ok:
		reason = t.Mismatch(token.Account{Name: u.Name, Hash: u.Hash, Changed: max(u.Changed, v.Disabled)})
	case !t.HasCheckedRevision() && !caughtUp:
		return nil, errBehind // the token does not show whether its user was created after v
	}
	if reason != "" {
		g.c.Users.Tokens.Refused(t, reason)
		return nil, errs.InvalidAuthToken
	}
	known := &cachedAuth{c.token, t, v.ID(), auth.Subject{User: u.Name, Revision: v.Revision}}
	if c.conn != nil && c.lasting == nil {
		c.conn.last.Store(known)
	}
	return known, nil
}

// Permissions returns the permissions of a caller in v. It does not wait for this member to catch up with the
// token; the access check or PermissionsAfterBarrier must have done so. Error: errs.InvalidAuthToken.
func (g *Guard) Permissions(v *machine.View, c Credential) (machine.Rights, error) {
	by := machine.Rights{Auth: v.Auth, Leases: v.Leases}
	var err error
	if c.token != "" && v.Auth.Enabled {
		known, err := g.validateToken(v.Auth, c, true)
		if err == nil {
			by.Subject, by.Known = known.subject, v.Auth.Rights(known.subject.User)
		}
		return by, err
	}
	by.Subject, err = g.subjectOf(v.Auth, c, true)
	return by, err
}

// cachedAuthOf returns the token that the access check has validated for this call, or for an
// earlier one with the same headers. It returns nil unless that result holds in v.
func cachedAuthOf(call *rpc.Call, v *auth.View) *cachedAuth {
	mark := call.UserData()
	if mark == nil {
		mark = call.HeaderCache()
	}
	if known := cachedAuthIn(mark); known.holdsIn(v) {
		return known
	}
	return nil
}

// PermissionsInView returns the permissions of a caller in a view, after the access check.
func (g *Guard) PermissionsInView(v *machine.View, a CallInfo) (machine.Rights, error) {
	if call, unary := a.(*rpc.Call); unary {
		if known := cachedAuthOf(call, v.Auth); known != nil {
			return machine.Rights{Auth: v.Auth, Leases: v.Leases, Subject: known.subject, Known: v.Auth.Rights(known.subject.User)}, nil
		}
	}
	return g.Permissions(v, g.CredentialOf(a))
}

// CallerPermissions returns the permissions of a caller in the published view. They are
// unlimited if auth is disabled.
func (g *Guard) CallerPermissions(a CallInfo) (machine.Rights, error) {
	v := g.c.View()
	if !v.Auth.Enabled {
		return machine.Rights{Auth: v.Auth, Leases: v.Leases}, nil
	}
	by, err := g.PermissionsInView(v, a)
	noteUser(a, by.Subject.User)
	return by, err
}

// CheckRoot returns an error if auth is enabled and the caller does not have the role root in
// the published view.
func (g *Guard) CheckRoot(a CallInfo) error {
	by, err := g.CallerPermissions(a)
	if err != nil {
		return err
	}
	return by.Root()
}

// PermissionsAfterBarrier returns the permissions in the published view, for callers that may
// block. It waits if the token may be newer than that view. It also records the user for the
// audit log, because this member may not have recognized the token when the stream began.
func (g *Guard) PermissionsAfterBarrier(ctx context.Context, c Credential) (machine.Rights, error) {
	v := g.c.View()
	if _, err := g.subjectOf(v.Auth, c, false); errors.Is(err, errBehind) {
		if err := g.c.Proposer.Barrier(ctx); err != nil {
			return machine.Rights{}, err
		}
		v = g.c.View()
	}
	by, err := g.Permissions(v, c)
	c.audited.noteUser(by.Subject.User)
	return by, err
}

// address returns the IP address of the caller.
func address(a CallInfo) string {
	remote := a.Conn().RemoteAddr().String()
	if host, _, err := net.SplitHostPort(remote); err == nil {
		return host
	}
	return remote
}

// Network returns the address by which logins are limited. For IPv6 that is the /64
// network, because one host may use all its addresses (RFC 4291, 2.5.4).
func Network(a CallInfo) string {
	text := address(a)
	ip, err := netip.ParseAddr(text)
	if err != nil || ip.Unmap().Is4() {
		return text
	}
	p, _ := ip.WithZone("").Prefix(64)
	return p.String()
}
