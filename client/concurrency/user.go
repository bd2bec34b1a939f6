package concurrency

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"etcd.alt/internal/recipe"
)

// user is a waiting call, or a held lock, leadership or barrier. The session keeps its key for a name while the name has users.
type user struct {
	name string
	won  int64 // the creation revision of the key of a lock or leadership, or 0; guarded by Session.mu
	// tooLate is set if the session had ended before the call. Such a user writes no key, and keeps none.
	tooLate bool
	// stopRetry ends the retries of a failed release. It is nil before such a failure.
	stopRetry func()
}

// use adds a user of the session's key for a name.
func (s *Session) use(name string) *user {
	if s.alive.Err() != nil {
		return &user{name: name, tooLate: true}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.users[name] == nil {
		s.mu.users[name] = map[*user]struct{}{}
	}
	u := &user{name: name}
	s.mu.users[name][u] = struct{}{}
	return u
}

// used reports whether the session's key for a name has users.
func (s *Session) used(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.users[name]) > 0
}

// forget removes a user. It also ends the retries for u, which may be nil or already removed.
func (s *Session) forget(u *user) {
	if u == nil {
		return
	}
	if u.stopRetry != nil {
		u.stopRetry()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.mu.users[u.name], u); len(s.mu.users[u.name]) == 0 {
		delete(s.mu.users, u.name)
	}
}

// noteWon records that u holds a lock or leadership with the key that was created at revision.
func (s *Session) noteWon(u *user, revision int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u.won = revision
}

// forgetLeaders removes the users that share the leadership of u, which has ended. The caller then calls part.
func (s *Session) forgetLeaders(u *user) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.mu.users[u.name], func(other *user, _ struct{}) bool { return u.won != 0 && other.won == u.won })
}

// forgetLost removes the users that won a name before its key was created anew at revision. Another client has deleted their key.
// They may not have noticed that, and would keep the new key in the queue.
func (s *Session) forgetLost(name string, revision int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.mu.users[name], func(u *user, _ struct{}) bool { return u.won != 0 && u.won < revision })
}

// join writes the session's key for a name, and returns a new user of that key.
func (s *Session) join(ctx context.Context, name string) (u *user, created int64, err error) {
	u = s.use(name)
	created, err = recipe.Join(ctx, s.queueing(name), s.ticket(name, ""))
	if err != nil {
		return nil, 0, errors.Join(err, s.unuse(u))
	}
	return u, created, nil
}

// part removes a user, and deletes its key if no other user is left. After an error, part may be called again. The user stays
// removed and the session retries, because a deferred Unlock is never repeated.
func (s *Session) part(ctx context.Context, u *user) error {
	if s.forget(u); s.used(u.name) {
		return nil
	}
	err := s.abandon(ctx, u.name)
	if err != nil {
		s.retry(u)
	}
	return err
}

// retry deletes the key of a removed user in the background, until that succeeds or forget is called again. Unlike a sweep it
// then ends, because a delayed deletion is harmless. It does nothing if the lease came from WithLease.
func (s *Session) retry(u *user) {
	if !s.own {
		return
	}
	ctx, cancel := context.WithCancel(s.alive)
	u.stopRetry = cancel
	s.tasks.Go(func() {
		defer cancel()
		for s.abandon(ctx, u.name) != nil {
			select {
			case <-time.After(sweepPause):
			case <-ctx.Done():
				return
			}
		}
	})
}

// unuse removes the user of a failed call, and deletes its key if no other user is left. An error means that the key may exist
// until the session ends.
func (s *Session) unuse(u *user) error {
	if s.forget(u); u.tooLate || s.used(u.name) { // after Orphan, another session may have taken over the lease and its keys
		return nil
	}
	// Do not use the context of the call, which may have ended.
	if err := s.releaseKey(context.Background(), u.name); err != nil {
		return fmt.Errorf("concurrency: failed to leave the queue for %q; the key expires with the session: %w", u.name, err)
	}
	return nil
}
