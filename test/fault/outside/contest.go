package outside

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"
)

// Session is a client's session in a contest.
type Session interface {
	// Done is closed when the lease of the session is lost.
	Done() <-chan struct{}
	// Enter enters the queue, and returns when it is the session's turn.
	Enter(ctx context.Context) error
	// Proclaim proclaims a value in an election, and does nothing for a lock. It returns false only if the
	// session is known to have lost its turn.
	Proclaim(ctx context.Context, value string) bool
	// Write writes the fencing token to a key, on the condition that it is still the session's turn. It
	// returns false only if the condition is known to have failed.
	Write(ctx context.Context, key string) bool
	Leave(ctx context.Context) error
	// Stall ends the renewals of the lease.
	Stall()
	Close()
}

// Run opens one session after the other, until ctx ends.
func (c *Contest) Run(ctx context.Context, open func(context.Context) (Session, error), tell func(Turn)) {
	rng := rand.New(rand.NewPCG(c.Seed, 0))
	for ctx.Err() == nil {
		s, err := open(ctx)
		if err != nil {
			Pause(ctx, 100*time.Millisecond)
			continue
		}
		c.session(ctx, s, rng, tell)
		s.Close()
	}
}

// session uses s to compete for turns, until s loses its lease or its turn, stalls, or ctx ends. After a
// failed call s stays in use, and the failed call must not leave other contestants blocked.
func (c *Contest) session(ctx context.Context, s Session, rng *rand.Rand, tell func(Turn)) {
	for ctx.Err() == nil {
		select {
		case <-s.Done():
			return
		default:
		}
		waiting, cancel := context.WithTimeout(ctx, WaitsAtLeast+Below(rng, WaitsAtMost-WaitsAtLeast))
		err := s.Enter(waiting)
		cancel()
		if err != nil {
			continue
		}
		tell(Turn{})
		stalls := rng.IntN(StallsOneIn) == 0
		if stalls {
			s.Stall()
			Pause(ctx, Below(rng, StallsBelow))
		}
		if !c.write(ctx, s, rng) {
			tell(Turn{Lost: true})
			return
		}
		if stalls {
			return
		}
		leaving, cancel := context.WithTimeout(ctx, WriteWithin)
		_ = s.Leave(leaving) // after a failure s may still have its turn; it enters again anyway
		cancel()
	}
}

// write writes the guarded key WritesOfATurn times, sometimes after a Proclaim. It returns false as
// soon as a call shows that the session has lost its turn.
func (c *Contest) write(ctx context.Context, s Session, rng *rand.Rand) bool {
	if rng.IntN(ProclaimsOneIn) == 0 {
		speaking, cancel := context.WithTimeout(ctx, WriteWithin)
		leads := s.Proclaim(speaking, fmt.Sprint(rng.Int()))
		cancel()
		if !leads {
			return false
		}
	}
	for range WritesOfATurn {
		writing, cancel := context.WithTimeout(ctx, WriteWithin)
		held := s.Write(writing, c.Guarded)
		cancel()
		if !held {
			return false
		}
		Pause(ctx, Below(rng, PausesBelow))
	}
	return true
}

// Below returns a random duration below d.
func Below(rng *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(d)))
}

// Pause waits for d, or until ctx ends.
func Pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
