package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// tenancy is a scenario: a lease with a key that no client renews, while leaders end.
type tenancy struct {
	ttl   time.Duration
	ends  []time.Duration // when the leader ends, after the grant, if all members are up then
	how   func(c *Cluster, h *host) (back func())
	again time.Duration // when an ended leader starts again

	ended  int           // ended leaders
	vacant time.Duration // total time without a leader
}

// electionTimeout is the election timeout of hosts with a correct clock.
const electionTimeout = time.Second

// mostBehind returns by how much the remaining TTL in the log may be too high.
func (y *tenancy) mostBehind() time.Duration { return max(2*time.Second, y.ttl/10) }

// mostLate returns how late the key may be deleted. Each end of a leader adds the error of the
// log, the time without a leader, and an election timeout. The rest is for work that happens at
// ticks.
func (y *tenancy) mostLate() time.Duration {
	return time.Duration(y.ended)*(y.mostBehind()+electionTimeout) + y.vacant + 500*time.Millisecond
}

const tenant = "k0"

// live grants the lease, puts the key, and returns how long the key existed, counted from the
// request of the grant and from its answer.
func (y *tenancy) live(seed uint64) (longest, shortest time.Duration, err error) {
	fromSeed(seed, func() {
		c := newCluster(seed, nil)
		err = unlessPanic(func() (err error) {
			longest, shortest, err = y.in(c)
			return err
		})
	})
	if err != nil {
		err = fmt.Errorf("seed %d: %w", seed, err)
	}
	return longest, shortest, err
}

func (y *tenancy) in(c *Cluster) (longest, shortest time.Duration, err error) {
	for _, h := range c.hosts {
		h.start()
	}
	lead := func() *host {
		if h := c.byID[c.leader]; h != nil && h.answers() && h.core.Status().Established && h.keeper.Term() == h.core.Status().Term {
			return h
		}
		return nil
	}
	if err := c.until(20*time.Second, func() bool { return lead() != nil }); err != nil {
		return 0, 0, err
	}
	c.closing = true // there are no clients
	asked := c.clock.now
	if err := y.ask(c, lead(), question{kind: grant, lease: 1, ttl: int64(y.ttl / time.Second)}); err != nil {
		return 0, 0, err
	}
	granted := c.clock.now
	if err := y.ask(c, lead(), question{kind: put, key: tenant, value: "v", lease: 1}); err != nil {
		return 0, 0, err
	}
	var since time.Duration // when the leader of term has ended
	var term uint64
	for _, at := range y.ends {
		c.clock.after(asked+at-c.clock.now, func() {
			h := lead()
			if h == nil || c.active > 0 {
				return
			}
			y.ended++
			c.active++
			since, term = c.clock.now, h.core.Status().Term
			back := y.how(c, h)
			c.clock.after(y.again, func() {
				c.active--
				back()
			})
		})
	}
	gone := func() bool {
		for _, h := range c.hosts {
			if s := h.core.Status(); term > 0 && h.answers() && s.Established && s.Term > term {
				y.vacant += c.clock.now - since
				term = 0
			}
		}
		return len(c.model.On(1)) == 0
	}
	if err := c.until(2*y.ttl+30*time.Second, gone); err != nil {
		return 0, 0, err
	}
	return c.clock.now - asked, c.clock.now - granted, c.close()
}

// ask sends a write to a member and waits for the answer.
func (y *tenancy) ask(c *Cluster, h *host, q question) error {
	c.nextID++
	op := &operation{id: c.nextID, ask: q, returned: math.MaxInt64}
	cl := &client{c: c, open: op}
	h.take(cl, op)
	if err := c.until(5*time.Second, func() bool { return op.outcome != unknown }); err != nil {
		return err
	}
	if op.outcome != answered || op.answer.err != "" {
		return fmt.Errorf("%v: %v", q, op.answer)
	}
	return nil
}

func kill(_ *Cluster, h *host) func() {
	h.end(disk.KeepAll{})
	return h.start
}

// No client renews a lease of a minute, and the leader is killed after 40 seconds. The key
// exists for the minute, and is deleted soon after.
func TestLease_OutlivesItsLeader(t *testing.T) {
	var least, most time.Duration = math.MaxInt64, 0
	for seed := range uint64(100) {
		y := &tenancy{ttl: time.Minute, ends: []time.Duration{40 * time.Second}, how: kill, again: time.Minute}
		longest, shortest, err := y.live(seed)
		require.NoError(t, err)
		require.GreaterOrEqual(t, longest, y.ttl, "seed %d: the key was deleted too early", seed)
		require.LessOrEqual(t, shortest, y.ttl+y.mostBehind()+2*electionTimeout+time.Second, "seed %d: the key was deleted too late", seed)
		least, most = min(least, shortest-y.ttl), max(most, shortest-y.ttl)
	}
	t.Logf("the key went between %v and %v after its minute", least, most)
}

// The same for other leases, with leaders that end at any time, once or more, in different
// ways, and return.
func TestLease_OutlivesSeveralLeaders(t *testing.T) {
	ways := []func(c *Cluster, h *host) func(){
		kill,
		func(c *Cluster, h *host) func() {
			h.end(c.loss())
			return h.start
		},
		func(_ *Cluster, h *host) func() { // it believes that it leads when it continues
			h.pause()
			return h.resume
		},
		func(c *Cluster, h *host) func() {
			mend, _ := c.isolate(h)
			return mend
		},
	}
	for seed := range uint64(100) {
		dice := rand.New(rand.NewPCG(seed, 0x1ea5e))
		y := &tenancy{ttl: time.Duration(2+dice.IntN(120)) * time.Second, how: ways[dice.IntN(len(ways))], again: time.Second + time.Duration(dice.Int64N(int64(20*time.Second)))}
		for range 1 + dice.IntN(3) {
			y.ends = append(y.ends, time.Duration(dice.Int64N(int64(y.ttl))))
		}
		longest, shortest, err := y.live(seed)
		require.NoError(t, err, "%+v", y)
		require.GreaterOrEqual(t, longest, y.ttl, "seed %d: the key was deleted too early: %+v", seed, y)
		require.LessOrEqual(t, shortest, y.ttl+y.mostLate(), "seed %d: the key was deleted too late: %+v", seed, y)
	}
}

// A lease that a new leader grants lives for its TTL, even if the leader's clock does not run
// yet. The clients wait for a leader when they send their requests.
func TestLease_GrantedByANewLeader(t *testing.T) {
	granted := 0
	for seed := range uint64(100) {
		fromSeed(seed, func() {
			c := newCluster(seed, nil)
			require.NoError(t, unlessPanic(func() error { return grantAtOnce(t, c, &granted) }), "seed %d", seed)
		})
	}
	require.Greater(t, granted, 20, "leases that were granted while a leader took over")
}

// grantAtOnce kills the leader, and requests leases at the other members before one of them
// leads.
func grantAtOnce(t *testing.T, c *Cluster, granted *int) error {
	for _, h := range c.hosts {
		h.start()
	}
	lead := func() *host {
		if h := c.byID[c.leader]; h != nil && h.answers() && h.core.Status().Established {
			return h
		}
		return nil
	}
	if err := c.until(20*time.Second, func() bool { return lead() != nil }); err != nil {
		return err
	}
	c.closing = true // there are no clients
	first := lead()
	back := kill(c, first)
	// After an election timeout the members know that there is no leader.
	over := c.clock.now + electionTimeout
	if err := c.until(2*electionTimeout, func() bool { return c.clock.now > over }); err != nil {
		return err
	}
	var asked []*operation
	for i, h := range c.hosts {
		if h == first {
			continue
		}
		c.nextID++
		op := &operation{id: c.nextID, ask: question{kind: grant, lease: int64(i + 1), ttl: 60}, returned: math.MaxInt64}
		h.take(&client{c: c, open: op}, op)
		asked = append(asked, op)
	}
	again := func() bool { return lead() != nil && lead() != first }
	if err := c.until(10*time.Second, again); err != nil {
		return err
	}
	// Until the next call of Look, and no longer.
	h := lead()
	if err := c.until(time.Second, func() bool { return h.keeper.Term() == h.core.Status().Term }); err != nil {
		return err
	}
	for _, op := range asked { // the others were sent to the dead leader
		if left, ok := h.keeper.Left(op.ask.lease, c.clock.now); ok {
			*granted++
			require.LessOrEqual(t, left, time.Minute, "lease %d", op.ask.lease)
		}
	}
	if err := c.until(10*time.Second, func() bool { return c.calls == 0 }); err != nil {
		return err
	}
	back()
	return c.close()
}
