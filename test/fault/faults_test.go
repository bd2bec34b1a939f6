package fault

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/fault/disk"
	"etcd.alt/test/fault/history"
	"etcd.alt/test/fault/network"
)

// fault is a kind of fault. do starts it, and may take a while. Its effects last until heal.
type fault struct {
	name string
	odds int
	do   func(r *run)
}

var faults = []fault{
	{"kill -9 of one", 4, func(r *run) { r.c.kill(r.anyone()) }},
	{"kill -9 of the leader", 3, func(r *run) { r.c.kill(r.leader()) }},
	{"kill -9 of two", 2, func(r *run) { a, b := r.two(); r.c.kill(a); r.c.kill(b) }},
	{"kill -9 of all", 1, func(r *run) {
		for i := range size {
			r.c.kill(i)
		}
	}},
	{"stop of one", 3, func(r *run) { r.c.pause(r.anyone()) }},
	{"stop of the leader", 3, func(r *run) { r.c.pause(r.leader()) }},
	{"stop of two", 1, func(r *run) { a, b := r.two(); r.c.pause(a); r.c.pause(b) }},
	{"short stops", 2, shortStops},
	{"slow syncs", 2, func(r *run) {
		r.c.setDisk(r.leaderOrAnyone(), disk.Rule{Delay: time.Duration(10+r.rng.IntN(200)) * time.Millisecond})
	}},
	{"syncs of one hang", 3, func(r *run) { r.c.setDisk(r.leaderOrAnyone(), disk.Rule{Hang: true}) }},
	{"syncs of two hang", 1, func(r *run) {
		a, b := r.two()
		r.c.setDisk(a, disk.Rule{Hang: true})
		r.c.setDisk(b, disk.Rule{Hang: true})
	}},
	{"syncs of one fail", 2, failSyncs},
	{"restart in order", 2, func(r *run) { i := r.anyone(); r.c.stop(i); r.c.launch(i) }},
	{"leadership moved", 3, moveLeader},
	{"one cut off", 3, func(r *run) { r.isolate(r.anyone(), both, r.loss()) }},
	{"the leader cut off", 3, func(r *run) { r.isolate(r.leader(), both, r.loss()) }},
	{"one is not heard", 2, func(r *run) { r.isolate(r.anyone(), out, r.loss()) }},
	{"one does not hear", 2, func(r *run) { r.isolate(r.anyone(), in, r.loss()) }},
	{"the leader is not heard", 2, func(r *run) { r.isolate(r.leader(), out, r.loss()) }},
	{"the leader does not hear", 2, func(r *run) { r.isolate(r.leader(), in, r.loss()) }},
	{"one link cut", 2, func(r *run) { a, b := r.two(); r.c.link(a, b, r.loss()) }},
	{"two cannot talk", 2, func(r *run) { a, b := r.two(); r.c.cut(a, b, r.loss()) }},
	{"delay", 3, func(r *run) {
		rule := network.Rule{Delay: time.Duration(r.rng.IntN(150)) * time.Millisecond, Jitter: time.Duration(1+r.rng.IntN(150)) * time.Millisecond}
		a, b := r.two()
		r.c.cut(a, b, rule)
	}},
	{"connections reset", 2, func(r *run) { a, b := r.two(); r.c.network.Reset(a, b) }},
}

// anyone returns a random member.
func (r *run) anyone() int { return r.rng.IntN(size) }

// two returns two random members.
func (r *run) two() (a, b int) {
	a = r.rng.IntN(size)
	return a, (a + 1 + r.rng.IntN(size-1)) % size
}

// leader returns the leader, or a random member if there is none.
func (r *run) leader() int {
	if i := r.c.leader(); i >= 0 {
		return i
	}
	return r.anyone()
}

// leaderOrAnyone returns the leader or a random member, with equal odds.
func (r *run) leaderOrAnyone() int {
	if r.rng.IntN(2) == 0 {
		return r.anyone()
	}
	return r.leader()
}

// loss returns a random rule that loses bytes: for ever, or until the link is healed.
func (r *run) loss() network.Rule {
	if r.rng.IntN(2) == 0 {
		return network.Rule{Loss: network.Swallow}
	}
	return network.Rule{Loss: network.Hold}
}

// Kinds of isolation.
type way int

const (
	in way = 1 << iota
	out
	both = in | out
)

// isolate cuts a member off from all others.
func (r *run) isolate(i int, w way, rule network.Rule) {
	for other := range size {
		if other == i {
			continue
		}
		if w&in != 0 {
			r.c.link(other, i, rule)
		}
		if w&out != 0 {
			r.c.link(i, other, rule)
		}
	}
}

// failSyncs fails all syncs of a member for a while. If the member stops meanwhile, it must do so in order. Otherwise it is killed.
func failSyncs(r *run) {
	i := r.leaderOrAnyone()
	h := r.c.hosts[i]
	if !h.up {
		return
	}
	r.c.setDisk(i, disk.Rule{Fail: syscall.EIO})
	select {
	case <-h.Exited():
		r.brought["stops after a failed sync"]++
		requireOrderlyFailure(r.c.t, h)
	case <-time.After(time.Second):
	}
	r.c.kill(i)
	r.c.setDisk(i, disk.Rule{})
}

// requireOrderlyFailure checks that a process has ended with an error, and without a panic.
func requireOrderlyFailure(t *testing.T, h *host) {
	t.Helper()
	require.EqualError(t, h.Err(), "exit status 1")
	require.NotContains(t, h.Log(), "panic", "the member ended in disorder")
	require.NotContains(t, h.Log(), "goroutine ", "the member ended in disorder")
}

// shortStops repeatedly suspends a member for a moment.
func shortStops(r *run) {
	i := r.leaderOrAnyone()
	for range 5 + r.rng.IntN(10) {
		r.c.pause(i)
		r.sleep(20, 200)
		r.c.resume(i)
		r.sleep(5, 50)
	}
}

// moveLeader requests a transfer of leadership.
func moveLeader(r *run) {
	from := r.leader()
	to := (from + 1 + r.rng.IntN(size-1)) % size
	ctx, cancel := context.WithTimeout(r.c.t.Context(), time.Second)
	defer cancel()
	if _, err := r.c.at[from].MoveLeader(ctx, r.c.hosts[to].id.Load()); err == nil {
		r.moved++
	}
}

const (
	// bulkBytes is the size of a large value. bulkValues is how many of them a lagging member
	// misses: more than a leader keeps in memory for an inactive follower.
	bulkBytes  = 512 << 10
	bulkValues = 48
)

// lag disconnects a member for so long that it needs a snapshot, while clients work. There are
// no other faults at its beginning and end.
func (r *run) lag() {
	c := r.c
	c.heal()
	c.awaitServing(patience)
	before, i := c.installed(), r.anyone()
	how := r.rng.IntN(3)
	switch how {
	case 0:
		r.brought["lag, killed"]++
		c.kill(i)
	case 1:
		r.brought["lag, stopped"]++
		c.pause(i)
	default:
		r.brought["lag, cut off"]++
		r.isolate(i, both, network.Rule{Loss: network.Swallow})
	}
	r.sleep(1500, 1600) // longer than an election takes
	for n := 0; n < bulkValues; {
		o := &history.Op{Client: workers, Kind: history.Put, Key: fmt.Sprintf("bulk/%d", n), Value: "bulk" + r.record.value()}
		if r.record.do(c.asks[(i+1+n%2)%size], o, 5*time.Second) {
			n++
		}
		if c.t.Context().Err() != nil {
			return
		}
	}
	if how == 1 {
		// The bytes that wait in the connections would bring it up to date.
		for other := range size {
			c.network.Reset(i, other)
		}
	}
	c.heal()
	c.awaitServing(patience)
	r.await("a member that lags is sent the state", func() bool { return c.installed() > before })
}

// replace replaces a member by one without data, while clients work. There are no other faults
// at its beginning and end.
func (r *run) replace() {
	r.c.heal()
	r.c.awaitServing(patience)
	r.brought["member replaced"]++
	r.c.replace(r.leaderOrAnyone())
	r.c.awaitServing(patience)
}
