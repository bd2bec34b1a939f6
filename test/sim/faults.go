package sim

import (
	"errors"
	"strings"
	"time"

	"etcd.alt/test/sim/disk"
)

// errInputOutput is the error of a failing disk.
var errInputOutput = errors.New("input/output error")

// fault is a kind of fault. strike starts it on a host, and returns the function that ends it,
// or nil if the fault ends by itself. ok is false if the fault is not possible now.
type fault struct {
	name   string
	weight int
	strike func(c *Cluster, h *host) (end func(), ok bool)
}

// faults lists the kinds of fault with their relative frequencies.
var faults = []fault{
	{"power cut", 14, (*Cluster).powerCut},
	{"power cut of all", 3, (*Cluster).powerCutOfAll},
	{"kill", 8, (*Cluster).kill},
	{"restart", 4, (*Cluster).restart},
	{"pause", 8, (*Cluster).pause},
	{"isolation", 8, (*Cluster).isolate},
	{"absence", 5, (*Cluster).absence},
	{"partition", 6, (*Cluster).partition},
	{"one-way cut", 8, (*Cluster).oneWay},
	{"foul network", 10, (*Cluster).foulNetwork},
	{"distance", 8, (*Cluster).distance},
	{"slow disk", 9, (*Cluster).slowDisk},
	{"failing sync", 5, (*Cluster).failingSync},
	{"failing sync of the store", 5, (*Cluster).failingFlush},
	{"full disk", 5, (*Cluster).fullDisk},
	{"failing read", 5, (*Cluster).failingRead},
	{"hand-over", 6, (*Cluster).handOver},
}

// strike starts a fault, and schedules the next one.
func (c *Cluster) strike() {
	if c.closing {
		return
	}
	total := 0
	for _, f := range faults {
		total += f.weight
	}
	n := c.rng.IntN(total)
	for _, f := range faults {
		if n -= f.weight; n >= 0 {
			continue
		}
		h := c.target()
		c.say("fault: %s, host %d", f.name, h.id)
		end, ok := f.strike(c, h)
		if !ok {
			c.say("not now")
			break
		}
		c.out.Faults[f.name]++
		if end != nil {
			c.active++
			c.clock.after(c.duration(), func() {
				c.active--
				c.say("it ends: %s, host %d", f.name, h.id)
				end()
			})
		}
		break
	}
	c.clock.after(c.between(500*time.Millisecond, 9*time.Second), c.strike)
}

// duration returns a random duration for a fault. Some are so long that the others delete the
// beginning of their logs meanwhile, and the host needs a snapshot.
func (c *Cluster) duration() time.Duration {
	if c.rng.IntN(6) == 0 {
		return c.between(10*time.Second, 40*time.Second)
	}
	return c.between(300*time.Millisecond, 8*time.Second)
}

// target returns a random host, the leader more often than the others.
func (c *Cluster) target() *host {
	if h := c.byID[c.leader]; h != nil && c.rng.IntN(3) == 0 {
		return h
	}
	return c.hosts[c.rng.IntN(len(c.hosts))]
}

// powerCut cuts the power of a host, which may lose any data that was not synced.
func (c *Cluster) powerCut(h *host) (func(), bool) {
	if !h.up {
		return nil, false
	}
	if c.rng.IntN(2) == 0 {
		h.tear()
	}
	h.interrupt()
	h.end(c.loss())
	return h.start, true
}

// loss returns a random disk.Crash, which selects the unsynced data that survives a power cut.
func (c *Cluster) loss() disk.Crash {
	if c.rng.IntN(3) == 0 {
		return disk.LoseAll{}
	}
	return disk.Random(c.rng.Uint64())
}

func (c *Cluster) powerCutOfAll(*host) (func(), bool) {
	for _, h := range c.hosts {
		if h.up {
			h.end(c.loss())
		}
	}
	return func() {
		for _, h := range c.hosts {
			h.start()
		}
	}, true
}

// kill ends the process; its writes remain readable. Sometimes a sync of the log or an install
// of a snapshot fails just before.
func (c *Cluster) kill(h *host) (func(), bool) {
	if !h.up {
		return nil, false
	}
	if h.damaged == "" && c.rng.IntN(2) == 0 {
		h.tear()
		h.interrupt()
	}
	h.kill()
	return h.startInDoubt, true
}

// startInDoubt restarts a killed member. A failed sync may have left writes that are readable but will
// never be durable. Half the time a power cut follows within ten seconds, and shows whether the member
// relies on those writes.
func (h *host) startInDoubt() {
	h.start()
	c, life := h.c, h.life
	if !h.up || c.rng.IntN(2) == 0 {
		return
	}
	c.active++
	c.clock.after(c.between(100*time.Millisecond, 10*time.Second), func() {
		c.active--
		if !h.up || h.life != life {
			return
		}
		c.say("host %d loses its power", h.id)
		h.end(c.loss())
		c.clock.after(time.Second, h.start)
	})
}

// restart stops a member cleanly and starts it again.
func (c *Cluster) restart(h *host) (func(), bool) {
	if !h.up || h.damaged != "" || h.paused > 0 {
		return nil, false
	}
	h.stop()
	return h.start, true
}

// pause suspends the process, including its ticks.
func (c *Cluster) pause(h *host) (func(), bool) {
	if !h.up {
		return nil, false
	}
	h.pause()
	return h.resume, true
}

// isolate disconnects a host.
func (c *Cluster) isolate(h *host) (func(), bool) {
	var cut []link
	for _, o := range c.hosts {
		if o != h {
			cut = append(cut, link{h.id, o.id}, link{o.id, h.id})
		}
	}
	return c.network.sever(cut), true
}

// absence disconnects a host from its peers, but not from its watchers, for so long that the
// others may delete the beginning of their logs.
func (c *Cluster) absence(h *host) (func(), bool) {
	mend, _ := c.isolate(h)
	c.active++
	c.clock.after(c.between(15*time.Second, 40*time.Second), func() {
		c.active--
		c.say("the absence of host %d ends", h.id)
		mend()
	})
	return nil, true
}

// partition divides the hosts into two groups.
func (c *Cluster) partition(*host) (func(), bool) {
	var cut []link
	sides := c.rng.Uint64()
	for i, a := range c.hosts {
		for j, b := range c.hosts {
			if (sides>>i)&1 != (sides>>j)&1 {
				cut = append(cut, link{a.id, b.id})
			}
		}
	}
	return c.network.sever(cut), len(cut) > 0
}

// oneWay cuts some links of a host in one direction.
func (c *Cluster) oneWay(h *host) (func(), bool) {
	var cut []link
	out := c.rng.IntN(2) == 0
	for _, o := range c.hosts {
		switch {
		case o == h || c.rng.IntN(3) == 0:
		case out:
			cut = append(cut, link{h.id, o.id})
		default:
			cut = append(cut, link{o.id, h.id})
		}
	}
	return c.network.sever(cut), len(cut) > 0
}

// foulNetwork loses, duplicates, delays and reorders messages.
func (c *Cluster) foulNetwork(*host) (func(), bool) {
	c.network.foul++
	return func() { c.network.foul-- }, true
}

// distance gives a host slow connections to the others.
func (c *Cluster) distance(h *host) (func(), bool) {
	h.far++
	return func() { h.far-- }, true
}

// slowDisk makes syncs of the log take up to three seconds.
func (c *Cluster) slowDisk(h *host) (func(), bool) {
	h.slow++
	return func() { h.slow-- }, true
}

// failingSync makes syncs of the log fail, which ends the member.
func (c *Cluster) failingSync(h *host) (func(), bool) {
	if !h.up || h.damaged != "" {
		return nil, false
	}
	h.damaged = "failing sync"
	h.disk.Inject(failLog(disk.OpSync, errInputOutput))
	return h.repair(), true
}

// failingFlush makes syncs of one kind of the store's files fail, which ends the
// member at the next flush.
func (c *Cluster) failingFlush(h *host) (func(), bool) {
	if !h.up || h.damaged != "" {
		return nil, false
	}
	h.damaged = "failing sync of the store"
	h.disk.Inject(failFiles(disk.OpSync, []string{".seg", ".sst", "MANIFEST"}[c.rng.IntN(3)], errInputOutput))
	h.after(c.between(0, 3*time.Second), func() {
		if err := h.data.Store().Flush(); err != nil {
			h.died(err)
		}
	})
	return h.repair(), true
}

// fullDisk lets up to 19 more writes to the log succeed and fails the rest, which ends the member. It
// does not count bytes, because the engine deletes old files at nondeterministic times.
func (c *Cluster) fullDisk(h *host) (func(), bool) {
	if !h.up || h.damaged != "" {
		return nil, false
	}
	h.damaged = "full disk"
	left := c.rng.IntN(20)
	h.disk.Inject(func(op disk.Op, path string) error {
		if op != disk.OpWrite && op != disk.OpCreate || !strings.HasPrefix(path, logDir) {
			return nil
		}
		if left--; left >= 0 {
			return nil
		}
		return errNoSpace
	})
	return h.repair(), true
}

// repair returns the function that ends a disk fault. A log must not be used after an error, so if the
// member is still running, the function kills it and starts it again a second later.
func (h *host) repair() func() {
	life := h.life
	return func() {
		if h.life == life && h.up {
			h.kill()
			h.c.clock.after(time.Second, h.startInDoubt)
		}
	}
}

// failingRead kills a member, and makes one disk read fail during its next start.
func (c *Cluster) failingRead(h *host) (func(), bool) {
	if !h.up {
		return nil, false
	}
	h.kill()
	h.reads = readFailure{after: 1 + c.rng.IntN(40)}
	return h.start, true
}

// handOver makes the leader transfer its leadership to h.
func (c *Cluster) handOver(h *host) (func(), bool) {
	lead := c.byID[c.leader]
	if lead == nil || lead == h || !lead.up {
		return nil, false
	}
	lead.now(func() {
		lead.core.Transfer(h.id)
		lead.wake()
	})
	return nil, true
}
