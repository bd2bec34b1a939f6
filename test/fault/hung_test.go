package fault

import (
	"context"
	"errors"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	"etcd.alt/test/fault/disk"
	"etcd.alt/test/member"
)

// startWithDisks starts a cluster for a test that needs faults of disks.
func startWithDisks(t *testing.T, s settings) *cluster {
	t.Helper()
	if err := noDiskFaults(); err != nil {
		t.Skipf("It needs a seccomp filter: %v", err)
	}
	if testing.Short() {
		t.Skip("It waits for timeouts.")
	}
	t.Parallel()
	return start(t, s)
}

// A kill does not lose the page cache, so it cannot show that an acknowledgement waits for the syncs of a majority.
func TestHungSyncs_OfAMajorityStopWrites(t *testing.T) {
	c := startWithDisks(t, settingsOfRuns)
	for _, after := range []int{0, 1} { // the leader keeps its disk, then a follower
		leader, _ := c.awaitLeader()
		healthy := (leader + after) % size
		for i := range size {
			if i != healthy {
				c.setDisk(i, disk.Rule{Hang: true})
			}
		}
		for i := range size {
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			_, err := c.at[i].Put(ctx, "key", "")
			cancel()
			require.Error(t, err, "%s has acknowledged a put that only %s could sync", name(i), name(healthy))
		}
		c.heal()
		c.put("key")
	}
}

// The member still answers, and has a leader. Clients must go on at the others, also through a proxy.
func TestHungSyncs_OfTheLeaderMoveItsClients(t *testing.T) {
	c := startWithDisks(t, settingsOfRuns)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	led := client.WithRequireLeader(ctx)
	proxy := connect(t, []string{c.startProxy()})
	var watches []client.WatchChan
	watch := func(ctx context.Context, of *client.Client) {
		w := of.Watch(ctx, "key", client.WithCreatedNotify())
		require.True(t, (<-w).Created)
		watches = append(watches, w)
	}
	for range 2 * size { // some of these watches are at each member
		watch(ctx, connect(t, c.anywhere.Endpoints()))
	}
	for range size {
		own := connect(t, []string{c.startProxy()})
		watch(ctx, own)
		watch(led, own)
	}

	victim, _ := c.awaitLeader()
	c.setDisk(victim, disk.Rule{Hang: true})
	c.put("other")
	c.awaitStalled(victim)
	for range 10 * size {
		for _, ctx := range []context.Context{ctx, led} {
			_, err := proxy.Put(ctx, "other", "")
			require.NoError(t, err)
			_, err = proxy.Get(ctx, "other")
			require.NoError(t, err)
		}
	}
	revision := c.put("key")
	for i, w := range watches {
		res := <-w
		require.NoError(t, res.Err(), "watch %d", i)
		require.NotEmpty(t, res.Events, "watch %d", i)
		require.LessOrEqual(t, res.Events[0].Kv.ModRevision, revision)
	}
	c.heal()
	c.awaitServing(patience)
}

// awaitStalled waits until a member refuses calls that require a leader, although it knows one.
func (c *cluster) awaitStalled(i int) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
		defer cancel()
		_, err := c.at[i].Get(client.WithRequireLeader(ctx), "x", client.WithSerializable())
		s, _ := c.at[i].Status(c.t.Context(), c.hosts[i].Address())
		return errors.Is(err, errs.NoLeader) && s != nil && s.Leader != 0
	}, patience, 50*time.Millisecond)
}

// startProxy runs a gRPC proxy for all members until the end of the test, and returns its address.
func (c *cluster) startProxy() string {
	c.t.Helper()
	binary, err := build()
	require.NoError(c.t, err)
	address := member.FreeAddress(c.t)
	args := []string{"grpc-proxy", "start", "--listen-addr", address, "--data-dir", c.t.TempDir()}
	for _, h := range c.hosts {
		args = append(args, "--endpoints", h.Address())
	}
	cmd := exec.Command(binary, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	wait, err := member.StartPlain(cmd)
	require.NoError(c.t, err)
	c.t.Cleanup(func() {
		require.NoError(c.t, cmd.Process.Kill())
		_ = wait() // it reports the signal
	})
	return address
}
