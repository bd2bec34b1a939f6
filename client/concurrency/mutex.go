package concurrency

import (
	"context"
	"errors"

	"etcd.alt/client"
	"etcd.alt/internal/recipe"
)

var (
	// ErrLocked is returned by TryLock if another session holds the lock.
	ErrLocked = recipe.ErrLocked
	// ErrSessionExpired is returned if the session ends before the lock is held.
	ErrSessionExpired = recipe.ErrSessionExpired
	// ErrLockReleased is returned by Unlock if the lock is not held.
	ErrLockReleased = errors.New("mutex: lock has already been released")
)

// Mutex is a lock that one session holds at a time. It must be used by one goroutine at a time.
// All Mutexes of a session with the same name share the lock.
type Mutex struct {
	s    *Session
	name string
	held *recipe.Ownership // nil if the lock is not held
	user *user             // of held
	// behind is the prefix of the keys that the lock waits for. If behind is empty, the lock waits for
	// the keys under its own name.
	behind string
}

// NewMutex returns the lock with this name. It is not held.
func NewMutex(s *Session, name string) *Mutex { return &Mutex{s: s, name: name} }

// Lock blocks until the session holds the lock. Sessions get it in the order of their calls. If ctx ends, the
// session leaves the queue before Lock returns, unless another of its Mutexes holds or awaits the lock. A failure
// to leave is included in the error.
func (m *Mutex) Lock(ctx context.Context) error { return m.get(ctx, recipe.Lock) }

// TryLock is like Lock, but returns ErrLocked instead of waiting.
func (m *Mutex) TryLock(ctx context.Context) error { return m.get(ctx, recipe.TryLock) }

func (m *Mutex) get(ctx context.Context, get func(context.Context, recipe.KV, recipe.Ticket) (*recipe.Ownership, error)) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	u := m.s.use(m.name)
	t := m.s.ticket(m.name, "")
	if m.behind != "" {
		t.Behind = []byte(m.behind)
	}
	o, err := get(ctx, m.s.queueing(m.name), t)
	if err != nil {
		if m.held != nil && m.s.lost(m.held.Key, m.held.Revision) {
			m.s.forget(m.user)
			m.held = nil
		}
		return errors.Join(asExpired(err, ErrSessionExpired), m.s.unuse(u))
	}
	m.s.forget(m.user) // of an earlier call
	m.s.noteWon(u, o.Revision)
	m.held, m.user = o, u
	return nil
}

// Unlock releases the lock, unless another Mutex of the session holds it, too. After an error, Unlock may be called again.
// The session also retries in the background, unless it was created with WithLease.
func (m *Mutex) Unlock(ctx context.Context) error {
	if m.held == nil {
		return ErrLockReleased
	}
	if err := m.s.part(ctx, m.user); err != nil {
		return err
	}
	m.held = nil
	return nil
}

// Key returns the key that exists while the lock is held, or "" if it is not held.
func (m *Mutex) Key() string {
	if m.held == nil {
		return ""
	}
	return string(m.held.Key)
}

// Revision returns the fencing token of the lock, or 0 if it is not held. Each new holder gets a
// higher one.
func (m *Mutex) Revision() int64 {
	if m.held == nil {
		return 0
	}
	return m.held.Revision
}

// IsOwner returns the condition that the lock is held. Use it in a transaction.
func (m *Mutex) IsOwner() client.Cmp {
	if m.held == nil {
		return client.Compare(client.CreateRevision("\x00"), "=", -1) // never true
	}
	return client.Compare(client.CreateRevision(m.Key()), "=", m.held.Revision)
}

// Header returns the header of the answer by which the lock was acquired, or nil if it is not
// held.
func (m *Mutex) Header() *client.ResponseHeader {
	if m.held == nil {
		return nil
	}
	return m.held.Header
}
