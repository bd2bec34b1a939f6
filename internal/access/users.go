package access

import (
	"sync"
	"sync/atomic"

	"etcd.alt/internal/auth"
	"etcd.alt/internal/auth/token"
	"etcd.alt/internal/machine"
)

// Users forwards changes of users to the token provider, and to the watches that depend on
// permissions. The state machine calls it, so it has to be created before the Guard.
type Users struct {
	// Tokens issues and validates tokens. It is set once, before any entry is applied.
	Tokens token.Provider

	// now is the newest auth state. It is set before that state is published, so that no watch
	// begins with older permissions.
	now atomic.Pointer[auth.View]
	// Replayed is the last entry that the log had when the member started. It is set before any
	// entry is applied. Logins up to that entry belong to calls that ended with the previous
	// process. A later leader may replace the end of that log, so the index alone does not decide.
	Replayed struct{ Index, Term uint64 }

	mu struct {
		sync.Mutex
		watchers map[*WatchAuth]struct{}
	}
}

// NewUsers returns Users without Tokens.
func NewUsers() *Users {
	u := &Users{}
	u.mu.watchers = map[*WatchAuth]struct{}{}
	return u
}

// OnAuthChange is called with each new auth state before it is published.
func (u *Users) OnAuthChange(v *auth.View) {
	before := u.now.Swap(v)
	if before != nil && before.Disabled != v.Disabled && u.Tokens != nil { // a repair replaces the state before Tokens is set
		u.Tokens.Disabled()
	}
	if !v.Enabled || before != nil && before.Epoch() == v.Epoch() { // no watcher has lost a permission
		return
	}
	u.mu.Lock()
	watchers := make([]*WatchAuth, 0, len(u.mu.watchers))
	for r := range u.mu.watchers {
		watchers = append(watchers, r)
	}
	u.mu.Unlock()
	for _, r := range watchers {
		r.recheck(v)
	}
}

// OnLogins is called with new logins, after their publication and before any client gets an
// answer.
func (u *Users) OnLogins(logins []machine.Login) {
	all := make([]token.Login, 0, len(logins))
	for _, l := range logins {
		if l.Index > u.Replayed.Index || l.Term > u.Replayed.Term {
			all = append(all, TokenLogin(&l))
		}
	}
	u.Tokens.Applied(all)
}

// TokenLogin converts a login for the token provider. A simple token carries the index of the entry
// before the login. A member recognizes the token once it has applied the login itself.
func TokenLogin(l *machine.Login) token.Login {
	return token.Login{User: l.User, Hash: l.Hash, Revision: l.Revision, Draft: l.Token, Index: l.Index - 1}
}
