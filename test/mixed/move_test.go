package mixed

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
)

// TestMove_ThereAndBack follows docs/upstream.md: a cluster of upstream moves to this program member by member, and back.
func TestMove_ThereAndBack(t *testing.T) {
	c := start(t, peer(t), []kind{upstream, upstream, upstream})
	c.setUsers()
	c.work(500)
	c.compact()

	c.move(0, ours)
	c.snapshot(2, 0, `"from-upstream":true`)
	c.snapshot(0, 2, `"to-upstream":true`)
	c.move(2, upstream) // it starts with the database of that snapshot
	for _, leader := range []int{0, 2} {
		c.lead(leader)
		c.compactEverything()
	}
	c.renewAcrossLeaders(0, 2)

	c.move(1, ours)
	c.move(2, ours)
	c.moveBack()
	c.rolling()
}

// moveBack moves all members to upstream's etcd. For 3.6 it enables a downgrade, which must last until the last member
// has moved.
func (c *cluster) moveBack() {
	c.t.Helper()
	downgrades := strings.HasPrefix(c.version, "3.6")
	last := len(c.members) - 1
	if downgrades {
		c.downgrade(last)
	}
	for i := range c.members {
		if downgrades && i == last {
			c.lead(last)
			time.Sleep(5 * time.Second) // the leader checks the versions every four seconds
			status, err := c.clients[last].Status(c.t.Context(), c.members[last].Address())
			require.NoError(c.t, err)
			require.True(c.t, status.DowngradeInfo.GetEnabled())
		}
		c.move(i, upstream)
	}
}

// downgrade enables a downgrade to 3.6 at a member. It is refused until the cluster has the version 3.7.
func (c *cluster) downgrade(i int) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		_, err := c.clients[i].DowngradeEnable(c.t.Context(), "3.6")
		return err == nil
	}, patience, 100*time.Millisecond)
}

// move replaces the program of a member, and compares the members after some work.
func (c *cluster) move(i int, to kind) {
	c.t.Helper()
	c.swap(i, to)
	c.work(300)
	c.agree()
}

// swap replaces the program of a member, on the same data directory.
func (c *cluster) swap(i int, to kind) {
	c.t.Helper()
	m := c.members[i]
	m.Terminate()
	if to == upstream && c.kinds[i] == ours {
		out, err := exec.Command("go", "run", "etcd.alt/cmd/etcdutl", "migrate", "--data-dir", m.DataDir(),
			"--to-upstream", "--target-version", c.version).CombinedOutput()
		require.NoError(c.t, err, "%s", out)
	}
	c.kinds[i] = to
	m.Use(c.binaries[to])
	m.Launch()
	c.awaitAll()
}

// snapshot suspends a member until the leader has to send it a snapshot. The member that runs this program then logs
// the text. A watcher of the suspended member goes on.
func (c *cluster) snapshot(leader, lagging int, text string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*patience)
	defer cancel()
	events := c.some[lagging].Watch(ctx, within, client.WithCreatedNotify())
	require.True(c.t, (<-events).Created)
	for !strings.Contains(c.members[leader].Log()+c.members[lagging].Log(), text) {
		c.lead(leader)
		c.members[lagging].Pause()
		time.Sleep(3 * time.Second) // until then, a leader keeps the entries for it
		for n := range 96 {
			_, err := c.clients[leader].Put(ctx, fmt.Sprintf("much/%d", n%4), string(make([]byte, 1<<20)))
			require.NoError(c.t, err)
		}
		c.members[lagging].Resume()
		c.awaitAll()
	}
	_, err := c.clients[leader].Put(ctx, within, "after the snapshot")
	require.NoError(c.t, err)
	got := <-events
	require.NoError(c.t, got.Err())
	require.Len(c.t, got.Events, 1)
	c.work(100)
	c.compact()
}

// compactEverything compacts at a revision at which no key exists, and lets the leader compare the hashes.
func (c *cluster) compactEverything() {
	c.t.Helper()
	c.work(300)
	c.compact()
	res, err := c.anyone().Delete(c.t.Context(), "", client.WithPrefix())
	require.NoError(c.t, err)
	c.told(res.Header.Revision)
	_, err = c.anyone().Compact(c.t.Context(), res.Header.Revision, client.WithCompactPhysical())
	require.NoError(c.t, err)
	c.sameCompaction(res.Header.Revision)
	time.Sleep(4 * compactionCheck) // a comparison without a difference leaves nothing to wait for
	c.agree()
}

// renewAcrossLeaders checks that a renewal gives a lease its full TTL after it has aged under another leader.
func (c *cluster) renewAcrossLeaders(first, second int) {
	c.t.Helper()
	const ttl = 20
	ctx := c.t.Context()
	c.lead(first)
	granted, err := c.clients[first].Grant(ctx, ttl)
	require.NoError(c.t, err)
	id := client.LeaseID(granted.ID)
	time.Sleep(8 * time.Second) // the lease ages by more than the tolerance below
	c.lead(second)
	_, err = c.clients[second].KeepAliveOnce(ctx, id)
	require.NoError(c.t, err)
	for _, leader := range []int{second, first} {
		c.lead(leader)
		left, err := c.clients[leader].TimeToLive(ctx, id)
		require.NoError(c.t, err)
		require.Greater(c.t, left.TTL, int64(ttl-5), "at m%d", leader)
	}
}
