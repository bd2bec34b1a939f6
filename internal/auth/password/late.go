package password

import (
	"context"
	"errors"
	"time"
)

// Under overload, the oldest login in the queue is about to time out. Its hash would be cut off, and so would that of the
// next one. Almost no login would succeed, and the retries would keep up the load. So such a login gives up its turn.

// errLate means that a login has given up its turn.
var errLate = errors.New("password: too little time is left for the hash")

// late reports whether other calls wait, and ctx leaves less than the usual time of a hash with this cost, plus a margin.
// The margin is the time that the call has waited, up to that of another hash.
func (k *Keeper) late(ctx context.Context, cost int, waited time.Duration) bool {
	deadline, ok := ctx.Deadline()
	k.mu.Lock()
	defer k.mu.Unlock()
	return ok && k.mu.queue.len() > 0 && time.Until(deadline)>>cost < k.mu.round+min(waited>>cost, k.mu.round)
}

// noteHash updates the usual time of a round. A hash that was cut off can only raise it. One hash can at most double
// it, because the process may have been paused. k.mu is held.
func (k *Keeper) noteHash(cost int, took time.Duration, complete bool) {
	switch round := took >> cost; {
	case k.mu.round == 0:
		k.mu.round = round
	case complete || round > k.mu.round:
		k.mu.round = min(round, 2*k.mu.round)
	}
}
