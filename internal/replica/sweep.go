package replica

import (
	"fmt"
	"time"
)

// sweepSpan is how long the loop sweeps between two rests.
const sweepSpan = time.Millisecond

// sweep does a slice of the state's background work if the apply stage is idle. If there is more, it wakes the loop
// again, at once or after a rest. So requests are processed in between.
func (r *Core) sweep() error {
	if r.applying > 0 || r.install.running || r.resting.Load() || r.c.State.Busy() {
		return nil
	}
	began := r.c.Now()
	more, err := r.c.State.Sweep()
	if err != nil {
		return fmt.Errorf("replica: %w", err)
	}
	if !more {
		return nil
	}
	if r.sweptFor += r.c.Now() - began; r.c.Rest == nil || r.sweptFor < sweepSpan {
		r.inbox.kick()
		return nil
	}
	r.sweptFor = 0
	r.resting.Store(true)
	r.c.Rest(func() {
		r.resting.Store(false)
		r.inbox.kick()
	})
	return nil
}

// ResumeSweep wakes the loop, so that it calls State.Sweep. Call it when a sweep that had no work can continue.
func (r *Core) ResumeSweep() { r.inbox.kick() }
