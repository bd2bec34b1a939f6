package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/member"
	"etcd.alt/test/sim/disk"
)

// Limits of a cluster: it has at least one voter and at most five members, and uses a limited
// number of hosts.
const (
	leastVoters = 1
	mostMembers = 5
	mostHosts   = 9
)

// administer changes the membership from time to time, through the leader or another member.
func (c *Cluster) administer() {
	if c.closing {
		return
	}
	c.clock.after(c.between(5*time.Second, 25*time.Second), c.administer)
	h := c.byID[c.leader]
	if c.rng.IntN(2) == 0 {
		h = c.hosts[c.rng.IntN(len(c.hosts))]
	}
	if h == nil || !h.up || !h.served || h.paused > 0 {
		return
	}
	change, err := c.drawChange(h)
	if err != nil {
		c.fail(err)
		return
	}
	if change == nil {
		return
	}
	c.nextID++
	change.Id = new(c.nextID)
	data, err := proto.Marshal(change)
	if err != nil {
		c.fail(err)
		return
	}
	c.say("the administrator asks host %d: %v of %d", h.id, change.GetType(), change.GetNodeId())
	c.calls++
	w := &changing{c: c, id: c.nextID}
	if change.GetType() == raftpb.ConfChangeRemoveNode {
		w.removed = c.byID[change.GetNodeId()]
	}
	if err := h.core.ProposeChange(c.nextID, data, nil, w); err != nil {
		w.Done(nil, err)
	}
	h.wake()
}

// drawChange returns a random change based on the membership that h has applied, nil for none. Removals
// often target h itself.
func (c *Cluster) drawChange(h *host) (*raftpb.ConfChange, error) {
	now := h.machine.View().Members
	var voters, learners []uint64
	for _, m := range now.Members {
		if m.Learner {
			learners = append(learners, m.ID)
		} else {
			voters = append(voters, m.ID)
		}
	}
	switch n := c.rng.IntN(4) % 3; {
	case n == 0 && len(learners) > 0:
		return member.Promote(learners[0])
	case n == 1 && len(voters) > leastVoters, n == 2 && c.rng.IntN(2) == 0 && len(voters) > leastVoters:
		who := voters[c.rng.IntN(len(voters))]
		if c.rng.IntN(3) == 0 && slices.Contains(voters, h.id) {
			who = h.id
		}
		return member.Remove(who), nil
	case len(now.Members) < mostMembers && len(c.hosts) < mostHosts:
		m := newMember(uint64(len(c.hosts) + 1))
		m.Name, m.Learner = "", c.rng.IntN(2) == 0
		return member.Add(m)
	}
	return nil, nil
}

// changing is the replica.Caller of a change.
type changing struct {
	c       *Cluster
	id      uint64
	removed *host // the host of the removed member; nil for other changes
	told    bool
}

// Done implements replica.Caller.
func (w *changing) Done(_ any, err error) {
	if w.told {
		w.c.fail(fmt.Errorf("change %d was answered twice", w.id))
		return
	}
	w.told = true
	w.c.calls--
	var known *errs.Error
	if err != nil && !errors.As(err, &known) {
		w.c.fail(fmt.Errorf("change %d: %w", w.id, err))
		return
	}
	w.c.say("the administrator hears of change %d: %v", w.id, err)
	if h := w.removed; err == nil && h != nil {
		w.c.switchOff(h)
	}
}

// switchOff is called when the removal of a member is acknowledged. Two times in three it shuts down
// the member's host soon afterwards. Another machine then often loses power at the same time.
func (c *Cluster) switchOff(h *host) {
	soon := 5 * time.Millisecond
	if c.rng.IntN(2) == 0 {
		soon = 300 * time.Millisecond
	}
	if c.rng.IntN(3) == 0 {
		return
	}
	c.clock.after(c.between(0, soon), func() {
		if !h.gone {
			c.leave(h)
		}
		if o := c.target(); o.up && c.rng.IntN(2) == 0 {
			c.say("host %d loses its power", o.id)
			o.end(c.loss())
			c.active++
			c.clock.after(time.Second, func() {
				c.active--
				o.start()
			})
		}
	})
}

// follow adopts the membership that h has published, and creates hosts for new members. It is called
// only if no member has applied more entries than h.
func (c *Cluster) follow(h *host) {
	now := h.machine.View().Members
	if s := fmt.Sprint(now.ConfState()); s != c.membership {
		if c.membership != "" {
			c.out.Changes++
		}
		c.membership = s
		c.say("the members are now %s", s)
	}
	for _, m := range now.Members {
		if c.byID[m.ID] == nil {
			id, cluster := m.ID, h.data.Identity.ClusterID
			joins := c.add(id, func() (datadir.Beginning, error) { return datadir.Beginning{Self: id, ClusterID: cluster}, nil })
			c.clock.after(c.between(100*time.Millisecond, 2*time.Second), joins.start)
		}
	}
}

// askWhetherRemoved lets a member learn from others that it was removed: they refuse its
// connections, with some delay.
func (h *host) askWhetherRemoved() {
	for _, o := range h.c.hosts {
		if o != h && o.hasRemoved(h.id) && h.c.network.cut[link{h.id, o.id}]+h.c.network.cut[link{o.id, h.id}] == 0 && h.c.rng.IntN(10) == 0 {
			h.refusedByOthers = true
			h.core.ReportRemoved(o.id)
			return
		}
	}
}

// hasRemoved reports whether a running member has applied the removal of another one.
func (h *host) hasRemoved(id uint64) bool {
	return h.up && h.paused == 0 && h.machine.View().Members.IsRemoved(id)
}

// leave shuts down the host of a removed member for good.
func (c *Cluster) leave(h *host) {
	c.say("host %d is gone", h.id)
	if h.up {
		h.end(disk.KeepAll{})
	}
	h.gone = true
}

// dismissed returns the hosts that are not in the newest membership. ok is false if no running
// member has applied everything.
func (c *Cluster) dismissed() (gone []*host, ok bool) {
	for _, h := range c.hosts {
		if h.gone || !h.up || h.machine.View().Applied != c.model.Index {
			continue
		}
		for _, o := range c.hosts {
			if _, in := h.machine.View().Members.Get(o.id); !in && !o.gone {
				gone = append(gone, o)
			}
		}
		return gone, true
	}
	return nil, false
}
