// Package concurrency coordinates clients: with locks, elections, barriers, queues and transactions.
//
//	s, err := concurrency.NewSession(ctx, c, concurrency.WithTTL(10))
//	defer s.Close(ctx)
//	m := concurrency.NewMutex(s, "locks/printer")
//	err = m.Lock(ctx)
//	defer m.Unlock(ctx)
//
// A Session is a lease that is kept alive. Its locks, leaderships and barriers are attached to the
// lease. If the process stops, or is cut off for longer than the TTL, they are released. A session has
// one key for each name, so all its locks and elections with the same name share that key.
//
// A process may lose a lock without noticing, for example after a long pause. Pass the lock's
// Revision (a fencing token) to the guarded resource, and have the resource reject lower
// values.
//
// The types and what they guarantee:
//
//   - Mutex: one session holds the lock, in the order of the calls.
//   - RWMutex: many sessions read, or one writes, in the order of the calls.
//   - Election: one session leads, and proclaims a value.
//   - Barrier: Wait returns when no session holds the barrier.
//   - DoubleBarrier: a number of sessions begin together, and end together.
//   - Queue, PriorityQueue: each item is delivered to one consumer.
//   - NewSTM: the reads and writes of a function take effect atomically, or not at all.
//
// Each of them tolerates lost connections and members. Their documentation says what they do not guarantee.
package concurrency
