package sim

import "time"

// A member's hub has no clock and no goroutine. In production its Runner does its work; here
// that happens at random times.

// attendance is the state of a hub's background work.
type attendance struct {
	coming   bool // CatchUp is scheduled
	catching bool // CatchUp is running
	meantime bool // the method meanwhile is running other work inside CatchUp
}

// drawInbox returns a random limit for a hub's inbox: a small one in a third of the cases, otherwise 0
// for the default.
func (c *Cluster) drawInbox() int {
	if c.dice.IntN(3) == 0 {
		return 300 + c.dice.IntN(4000)
	}
	return 0
}

// randomDelay returns a random delay before the next background work. Long delays end together with the faults.
func (c *Cluster) randomDelay() time.Duration {
	most := time.Millisecond
	switch n := c.dice.IntN(40); {
	case c.closing:
	case n == 0:
		most = 3 * time.Second
	case n < 8:
		most = 200 * time.Millisecond
	}
	return time.Duration(c.dice.Int64N(int64(most)))
}

// stir schedules Step, if the hub has changes to deliver.
func (h *host) stir() {
	select {
	case <-h.state.Watch.Due():
		if h.state.Watch.Stats().Pending == 0 {
			h.c.out.Watch.Overflows++
		}
		h.after(h.c.randomDelay(), h.step)
	default:
	}
}

func (h *host) step() {
	h.state.Watch.Step()
	h.catchUp()
}

// catchUp schedules CatchUp for lagging watchers.
func (h *host) catchUp() {
	if h.attend.coming {
		return
	}
	h.attend.coming = true
	h.after(h.c.randomDelay(), func() {
		h.attend.coming = false
		h.attend.catching = true
		again := h.state.Watch.Next()
		h.attend.catching = false
		if again {
			h.c.out.Watch.Slices++
			h.catchUp()
		}
	})
}

// meanwhile is called whenever the hub flushes a sink. It acts only during CatchUp, which holds no lock at
// that point. One time in three it then runs other work of the hub, as a concurrent goroutine might.
func (h *host) meanwhile() {
	dice := h.c.dice
	if !h.attend.catching || h.attend.meantime || dice.IntN(3) > 0 {
		return
	}
	h.attend.meantime = true
	defer func() { h.attend.meantime = false }()
	switch dice.IntN(3) {
	case 0:
		h.state.Watch.Step()
	case 1:
		h.state.Watch.Next()
	default:
		for _, l := range h.c.listeners {
			if l.stream != nil && l.stream.h == h && l.stream.life == h.life {
				l.stream.serve()
			}
		}
	}
	h.catchUp()
}

// notifyInterval is the interval of regular progress responses.
const notifyInterval = 3 * time.Second

// tickHub calls the hub's Tick at random intervals, until the member's life ends.
func (h *host) tickHub() {
	dice := h.c.dice
	h.after(50*time.Millisecond+time.Duration(dice.Int64N(int64(time.Second))), func() {
		h.state.Watch.Tick(h.c.clock.now, notifyInterval, func(most time.Duration) time.Duration {
			return time.Duration(dice.Int64N(int64(most)))
		})
		h.tickHub()
	})
}
