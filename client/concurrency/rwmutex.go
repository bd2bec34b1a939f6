package concurrency

import "context"

// RWMutex is a lock that can be held by any number of readers or by one writer. It must be used by one
// goroutine at a time.
//
// Readers and writers of different sessions get the lock in the order of their calls, so a stream of readers does
// not keep a writer waiting forever. Within a session, all RWMutexes of one name share its place among the readers
// and its place among the writers, as Mutexes do. A read lock cannot be upgraded: if a session calls Lock while it
// holds the read lock, the call waits for that read lock, too.
//
// As with a Mutex, a process may lose the lock without noticing. A writer can use Revision as a fencing token.
type RWMutex struct{ read, write *Mutex }

// NewRWMutex returns the lock with this name. It is not held. The name must not be that of a Mutex
// or an Election.
func NewRWMutex(s *Session, name string) *RWMutex {
	return &RWMutex{
		read:  &Mutex{s: s, name: name + "/read", behind: name + "/write/"},
		write: &Mutex{s: s, name: name + "/write", behind: name + "/"},
	}
}

// RLock blocks until all earlier writers have released the lock. If ctx ends, the session leaves the queue
// before RLock returns. A failure to leave is included in the error.
func (m *RWMutex) RLock(ctx context.Context) error { return m.read.Lock(ctx) }

// RUnlock releases the lock after RLock.
func (m *RWMutex) RUnlock(ctx context.Context) error { return m.read.Unlock(ctx) }

// Lock blocks until all earlier callers have released the lock. If ctx ends, the session leaves the queue
// before Lock returns. A failure to leave is included in the error.
func (m *RWMutex) Lock(ctx context.Context) error { return m.write.Lock(ctx) }

// Unlock releases the lock after Lock.
func (m *RWMutex) Unlock(ctx context.Context) error { return m.write.Unlock(ctx) }

// Revision returns the fencing token of the writer, or 0 if the lock is not held for writing. Each new writer
// gets a higher one.
func (m *RWMutex) Revision() int64 { return m.write.Revision() }
