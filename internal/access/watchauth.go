package access

import (
	"sync"

	"etcd.alt/api/errs"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/auth/token"
	"etcd.alt/internal/watch"
)

// WatchAuth checks the watchers of a stream whenever permissions may have been lost. Permissions may be revoked
// while a watcher is being created, so both the recheck and the creation hold mu.
type WatchAuth struct {
	g       *Guard
	who     Credential
	hub     *watch.Stream
	revoked chan error

	mu sync.Mutex
	// user is the caller's user, or "" until a check needs it. The field seen is the last epoch in which that user
	// was known to exist. A user with that name and an auth.User.Made after that epoch is another one. The value of Made
	// alone does not identify a user, because members that have imported it at different times have different values.
	user string
	seen *auth.Epoch
	// permissions is the version of the user's permissions at the last check.
	permissions *auth.Version
	// token is the result of the last successful check of the caller's token; nil for none.
	token *token.Token
}

// NewWatchAuth starts the checks for the watchers of a stream. The caller calls Close when the
// stream ends.
func (g *Guard) NewWatchAuth(who Credential, hub *watch.Stream) *WatchAuth {
	st := &WatchAuth{g: g, who: who, hub: hub, revoked: make(chan error, 1)}
	u := g.c.Users
	u.mu.Lock()
	u.mu.watchers[st] = struct{}{}
	u.mu.Unlock()
	return st
}

// Revoked returns a channel that has the reason after a watcher was cancelled for a lost permission.
func (st *WatchAuth) Revoked() <-chan error { return st.revoked }

// KeyRemoved reports whether the stream was accepted with a JWT, and its signing key has been removed since. That includes
// an expired token, because the thief of a key can choose any expiry.
func (st *WatchAuth) KeyRemoved() bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.token != nil && st.token.KeyRemoved() != nil && st.token.Withdrawn()
}

// Close ends the checks.
func (st *WatchAuth) Close() {
	u := st.g.c.Users
	u.mu.Lock()
	delete(u.mu.watchers, st)
	u.mu.Unlock()
}

// Create creates a watcher if the caller may read its keys. If the caller may not, the reason is in
// err. If the hub rejects the watcher, the reason is in refused, and the hub has already sent it to
// the client.
func (st *WatchAuth) Create(r watch.Request) (refused, err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	users := st.g.c.Users.now.Load()
	st.recheckLocked(users) // Users.OnAuthChange may not have reached this stream yet
	by, err := st.subjectLocked(users)
	if err == nil {
		key := r.Key
		if len(key) == 0 {
			key = []byte{0} // the least key
		}
		err = users.Check(by, auth.Read, key, r.End)
	}
	if err != nil {
		return nil, err
	}
	if !users.Enabled {
		st.user = "" // the token was not checked for this watcher, so that is done when auth is enabled
	}
	return st.hub.Create(r), nil
}

// subjectLocked returns the user of the stream. It validates the token, and is called for each new
// watcher, and by a recheck if the user is not known yet. Existing watchers outlive their token.
func (st *WatchAuth) subjectLocked(users *auth.View) (auth.Subject, error) {
	by, err := st.validateLocked(users)
	if err != nil {
		return auth.Subject{}, err
	}
	if u, ok := users.User(by.User); ok {
		st.user, st.seen, st.permissions = u.Name, users.Epoch(), users.Rights(u.Name).Version()
	} else {
		st.permissions = nil // auth is disabled or the user is unknown; forces a full recheck
	}
	return by, nil
}

// validateLocked is like Guard.subjectOf, and keeps a valid token for KeyRemoved.
func (st *WatchAuth) validateLocked(users *auth.View) (auth.Subject, error) {
	if !users.Enabled || !st.who.HasToken() {
		return st.g.subjectOf(users, st.who, true)
	}
	known, err := st.g.validateToken(users, st.who, true)
	if err != nil {
		return auth.Subject{}, err
	}
	st.token = known.token
	return known.subject, nil
}

// recheck ends the watchers that a new auth state does not allow. A deleted user loses its
// watchers, even if a new one has the same name. The check is cheap if there are no watchers or
// if the user has lost no role and no permission.
func (st *WatchAuth) recheck(users *auth.View) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.recheckLocked(users)
}

func (st *WatchAuth) recheckLocked(users *auth.View) {
	if !users.Enabled {
		return
	}
	by, err := auth.Subject{User: st.user, Revision: users.Revision}, error(nil)
	if u, ok := users.User(st.user); ok && u.Made <= st.seen.Last() {
		st.seen = users.Epoch()
		before := st.permissions
		st.permissions = users.Rights(st.user).Version()
		if st.permissions == before || st.permissions.Extends(before) {
			return
		}
	} else if st.user != "" {
		err = errs.PermissionDenied
	}
	judged, revoked := st.user != "", error(nil)
	st.hub.Review(func(key, end []byte) string {
		if !judged {
			by, err = st.subjectLocked(users)
			judged = true
		}
		why := err
		if why == nil {
			why = users.Check(by, auth.Read, key, end)
		}
		if why == nil {
			return ""
		}
		revoked = why
		return st.g.c.Status(why).Error()
	})
	if revoked != nil {
		select {
		case st.revoked <- revoked:
		default:
		}
	}
}
