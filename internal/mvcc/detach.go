package mvcc

import "sync/atomic"

// detachedHash is the outcome of a compaction's hash that another goroutine computes.
type detachedHash struct {
	ended atomic.Bool
	err   error // set before ended
}

// DetachHash hands out the hash that must be computed before the next compaction is swept. The hash reads
// records, so it may wait for the disk. DetachHash returns nil if no hash is due, or if it was handed out before.
// Everything up to the compaction must be published.
//
// One goroutine calls step until it returns false, concurrently with any other method. Sweep does nothing until
// then. If a step has failed, Sweep returns its error.
func (u *Update) DetachHash() (step func() (more bool)) {
	if len(u.garbage.compactions) == 0 {
		return nil
	}
	front := &u.garbage.compactions[0]
	if !front.hashed || front.detached != nil {
		return nil
	}
	u.prepareHash(front)
	h, outcome := front.hashing, &detachedHash{}
	front.detached = outcome
	u.keyspace.hashes.running.Store(front.revision)
	return func() bool {
		done, err := h.step(hashRecords)
		if !done && err == nil {
			return true
		}
		outcome.err = err
		outcome.ended.Store(true)
		return false
	}
}

// AwaitsHash reports whether Sweep waits for the steps of DetachHash.
func (u *Update) AwaitsHash() bool {
	if len(u.garbage.compactions) == 0 {
		return false
	}
	d := u.garbage.compactions[0].detached
	return d != nil && !d.ended.Load()
}

// stepHash hashes up to n more records, unless the hash is detached. It reports whether the hash has ended.
func (c *compaction) stepHash(n int) (done bool, err error) {
	switch {
	case c.detached == nil:
		return c.hashing.step(n)
	case c.detached.ended.Load():
		return true, c.detached.err
	}
	return false, nil
}
