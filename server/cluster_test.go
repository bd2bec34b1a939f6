package server

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// steadyElectionTimeout is for tests that need the same leader until their end, on a busy machine,
// too.
const steadyElectionTimeout = 3 * time.Second

// clusterOf returns the settings of the members of a new cluster.
func clusterOf(t *testing.T, n int) []*Config {
	t.Helper()
	var all []*Config
	var initial []string
	addresses := freeAddresses(t, n)
	for i := range n {
		c := testConfig(t)
		c.Name = fmt.Sprintf("infra%d", i+1)
		c.ListenPeerURLs = mustURLs("http://" + addresses[i])
		c.InitialAdvertisePeerURLs = c.ListenPeerURLs
		c.InitialClusterToken = t.Name()
		c.HeartbeatInterval, c.ElectionTimeout = 50*time.Millisecond, 1500*time.Millisecond
		initial = append(initial, c.Name+"="+c.ListenPeerURLs[0].String())
		all = append(all, c)
	}
	for _, c := range all {
		c.InitialCluster = strings.Join(initial, ",")
	}
	return all
}

// steadyClusterOf is like clusterOf, for tests that need the same leader until their end.
func steadyClusterOf(t *testing.T, n int) []*Config {
	t.Helper()
	all := clusterOf(t, n)
	for _, c := range all {
		c.ElectionTimeout = steadyElectionTimeout
	}
	return all
}

// freeAddresses returns n different addresses.
func freeAddresses(t *testing.T, n int) (all []string) {
	t.Helper()
	for range n {
		all = append(all, member.FreeAddress(t))
	}
	return all
}

// startAll starts members concurrently, because Start returns only when they have a leader.
func startAll(t *testing.T, configs []*Config) []*Member {
	t.Helper()
	return startAllWith(t, configs, environments(len(configs), defaultEnvironment()))
}

// environments returns n copies of env.
func environments(n int, env environment) []environment {
	return slices.Repeat([]environment{env}, n)
}

// startAllWith is like startAll, with an environment for each member.
func startAllWith(t *testing.T, configs []*Config, envs []environment) []*Member {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	members, failed := make([]*Member, len(configs)), make(chan error, len(configs))
	for i, c := range configs {
		go func() {
			var err error
			members[i], err = startIn(ctx, envs[i], c, zap.NewNop())
			failed <- err
		}()
	}
	for range configs {
		require.NoError(t, <-failed)
	}
	t.Cleanup(func() {
		for _, m := range members {
			m.Close()
		}
	})
	return members
}

func (m *Member) leads() bool { return m.replica.Status().IsLeader }

// leaderOf waits until one of the members leads.
func leaderOf(t *testing.T, members []*Member) int {
	t.Helper()
	i := -1
	require.Eventually(t, func() bool {
		i = slices.IndexFunc(members, (*Member).leads)
		return i >= 0
	}, time.Minute, 10*time.Millisecond)
	return i
}

// change repeats a change of the members until it is made. The answer to a request that has timed out may have been lost: then the
// next one gets the error made.
func change(t *testing.T, made string, try func() error) {
	t.Helper()
	lost := false
	for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		err := try()
		if err == nil || lost && strings.Contains(err.Error(), made) {
			return
		}
		lost = lost || strings.Contains(err.Error(), "timed out")
		require.Less(t, time.Since(began), 2*time.Minute, "%v", err)
	}
}

func TestThreeMembers(t *testing.T) {
	t.Parallel()
	configs := steadyClusterOf(t, 3)
	members := startAll(t, configs)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	put := func(m *Member, key string) {
		t.Helper()
		_, err := call[etcdserverpb.PutResponse](t, dial(t, m), "KV/Put", &etcdserverpb.PutRequest{Key: []byte(key), Value: []byte("v")})
		require.NoError(t, err)
	}
	has := func(m *Member, key string) {
		t.Helper()
		res, err := call[etcdserverpb.RangeResponse](t, dial(t, m), "KV/Range", &etcdserverpb.RangeRequest{Key: []byte(key)})
		require.NoError(t, err)
		require.Len(t, res.Kvs, 1, "a linearizable read sees the acknowledged writes of other members")
	}
	for i, m := range members {
		key := fmt.Sprintf("at-%d", i)
		put(m, key)
		for _, other := range members {
			has(other, key)
		}
	}

	// The leader stops. It transfers its leadership, and the others continue.
	old := leaderOf(t, members)
	require.NoError(t, members[old].Close())
	left := slices.Delete(slices.Clone(members), old, old+1)
	put(left[0], "without the leader")
	has(left[1], "without the leader")

	// It starts again and catches up.
	m, err := Start(ctx, configs[old], zap.NewNop())
	require.NoError(t, err)
	defer m.Close()
	has(m, "without the leader")
	put(m, "back")
	has(left[0], "back")

	// All three have the same hash at the same revision.
	hashes := map[uint32]int{}
	for _, one := range append(left, m) {
		has(one, "back")
		res, err := call[etcdserverpb.HashKVResponse](t, dial(t, one), "Maintenance/HashKV", &etcdserverpb.HashKVRequest{})
		require.NoError(t, err)
		hashes[res.Hash]++
	}
	require.Len(t, hashes, 1)
	list, err := call[etcdserverpb.MemberListResponse](t, dial(t, m), "Cluster/MemberList", &etcdserverpb.MemberListRequest{Linearizable: true})
	require.NoError(t, err)
	require.Len(t, list.Members, 3)
	for i, one := range list.Members {
		require.NotEmpty(t, one.Name, "member %d has published its name", i)
	}
}

// A member was stopped for so long that the others have deleted the entries that it needs. It gets
// a snapshot.
func TestLaggingMember_GetsASnapshot(t *testing.T) {
	t.Parallel()
	configs := steadyClusterOf(t, 3)
	members := startAll(t, configs)
	leader := leaderOf(t, members)
	away := (leader + 1) % 3
	require.NoError(t, members[away].Close())

	// These are more bytes than the log keeps.
	conn := dial(t, members[leader])
	value := make([]byte, 1<<20)
	const keys = 90
	for i := range keys {
		require.Eventually(t, func() bool { // a request may time out on a busy machine
			_, err := call[etcdserverpb.PutResponse](t, conn, "KV/Put", &etcdserverpb.PutRequest{Key: fmt.Appendf(nil, "k%02d", i), Value: value})
			return err == nil
		}, time.Minute, time.Millisecond)
	}
	m := start(t, configs[away])
	count := func() int64 {
		res, err := call[etcdserverpb.RangeResponse](t, dial(t, m), "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true})
		require.NoError(t, err)
		return res.Count
	}
	require.EqualValues(t, keys, count())
	require.Greater(t, m.state.Data.Store().Dir(), members[away].state.Data.Store().Dir(), "the snapshot has replaced the store")

	_, err := call[etcdserverpb.PutResponse](t, conn, "KV/Put", &etcdserverpb.PutRequest{Key: []byte("k-after")})
	require.NoError(t, err)
	require.EqualValues(t, keys+1, count())
	require.NoError(t, m.Close())
	m = start(t, configs[away])
	require.EqualValues(t, keys+1, count(), "the data of the snapshot is there after a restart")
}

// joins returns the settings of a member that joins the members in present.
func joins(t *testing.T, name string, present []*Config) *Config {
	t.Helper()
	c := clusterOf(t, 1)[0]
	c.Name, c.InitialClusterState = name, stateExisting
	initial := []string{name + "=" + c.ListenPeerURLs[0].String()}
	for _, p := range present {
		initial = append(initial, p.Name+"="+p.ListenPeerURLs[0].String())
	}
	c.InitialCluster = strings.Join(initial, ",")
	return c
}

func TestJoin_AnswersALeaderWithAnOutdatedAdvertisedURL(t *testing.T) {
	t.Parallel()
	configs := clusterOf(t, 1)
	require.NoError(t, startAll(t, configs)[0].Close())
	configs[0].InitialAdvertisePeerURLs = mustURLs("http://" + member.FreeAddress(t))
	first := startAll(t, configs)[0]
	c := joins(t, "second", configs)
	_, err := call[etcdserverpb.MemberAddResponse](t, dial(t, first), "Cluster/MemberAdd", &etcdserverpb.MemberAddRequest{PeerURLs: urlStrings(c.ListenPeerURLs)})
	require.NoError(t, err)
	require.NoError(t, put(t, dial(t, startAll(t, []*Config{c})[0]), "k", 1))
}

func TestMembership_AddPromoteAndRemove(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	configs := clusterOf(t, 1)
	first := startAll(t, configs)[0]
	conn := dial(t, first)
	_, err := call[etcdserverpb.PutResponse](t, conn, "KV/Put", &etcdserverpb.PutRequest{Key: []byte("k"), Value: []byte("v")})
	require.NoError(t, err)

	// A learner is added and catches up. It serves serializable reads, and refuses linearizable
	// ones.
	c := joins(t, "second", configs)
	_, err = Start(ctx, c, zap.NewNop())
	require.ErrorContains(t, err, "add this one with `etcdctl member add` first", "a member must be added before it joins")
	added, err := call[etcdserverpb.MemberAddResponse](t, conn, "Cluster/MemberAdd", &etcdserverpb.MemberAddRequest{PeerURLs: urlStrings(c.ListenPeerURLs), IsLearner: true})
	require.NoError(t, err)
	require.Len(t, added.Members, 2)
	_, err = call[etcdserverpb.MemberAddResponse](t, conn, "Cluster/MemberAdd", &etcdserverpb.MemberAddRequest{PeerURLs: urlStrings(c.ListenPeerURLs)})
	require.ErrorContains(t, err, "already exist")
	_, err = call[etcdserverpb.MemberAddResponse](t, conn, "Cluster/MemberAdd", &etcdserverpb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}, IsLearner: true})
	require.ErrorContains(t, err, "too many learner members in cluster")
	second, err := Start(ctx, c, zap.NewNop())
	require.NoError(t, err)
	t.Cleanup(func() { second.Close() })
	to := dial(t, second)
	got, err := call[etcdserverpb.RangeResponse](t, to, "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("k"), Serializable: true})
	require.NoError(t, err)
	require.Len(t, got.Kvs, 1)
	for method, req := range map[string]any{"KV/Range": &etcdserverpb.RangeRequest{Key: []byte("k")}, "Cluster/MemberList": &etcdserverpb.MemberListRequest{}} {
		_, err = call[etcdserverpb.RangeResponse](t, to, method, req)
		require.ErrorContains(t, err, "rpc not supported for learner", method)
	}
	st, err := call[etcdserverpb.StatusResponse](t, to, "Maintenance/Status", &etcdserverpb.StatusRequest{})
	require.NoError(t, err)
	require.True(t, st.IsLearner)

	// After its promotion it is the second voter, and can become the leader.
	promote := func() error {
		_, err := call[etcdserverpb.MemberPromoteResponse](t, conn, "Cluster/MemberPromote", &etcdserverpb.MemberPromoteRequest{ID: added.Member.ID})
		return err
	}
	change(t, "can only promote a learner", promote)
	require.Eventually(t, func() bool { // it applies its promotion a moment later
		_, err = call[etcdserverpb.PutResponse](t, to, "KV/Put", &etcdserverpb.PutRequest{Key: []byte("k2")})
		return err == nil
	}, time.Minute, 10*time.Millisecond)
	_, err = call[etcdserverpb.MoveLeaderResponse](t, to, "Maintenance/MoveLeader", &etcdserverpb.MoveLeaderRequest{TargetID: added.Member.ID})
	require.ErrorContains(t, err, "not leader")
	change(t, "not leader", func() error {
		_, err := call[etcdserverpb.MoveLeaderResponse](t, conn, "Maintenance/MoveLeader", &etcdserverpb.MoveLeaderRequest{TargetID: added.Member.ID})
		return err
	})
	require.Eventually(t, second.leads, time.Minute, time.Millisecond, "the call may return before the new leader publishes its state")

	// A third member is added at the follower, and starts with an empty disk.
	c3 := joins(t, "third", append(configs, c))
	change(t, "already exist", func() error { // the two must have been connected for a while
		_, err := call[etcdserverpb.MemberAddResponse](t, conn, "Cluster/MemberAdd", &etcdserverpb.MemberAddRequest{PeerURLs: urlStrings(c3.ListenPeerURLs)})
		return err
	})
	third, err := Start(ctx, c3, zap.NewNop())
	require.NoError(t, err)
	t.Cleanup(func() { third.Close() })
	got, err = call[etcdserverpb.RangeResponse](t, dial(t, third), "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("k2")})
	require.NoError(t, err)
	require.Len(t, got.Kvs, 1)

	// The leader is removed. It stops with errRemoved, and the others continue.
	change(t, "member not found", func() error { // the third must have been connected for a while, too
		_, err := call[etcdserverpb.MemberRemoveResponse](t, conn, "Cluster/MemberRemove", &etcdserverpb.MemberRemoveRequest{ID: added.Member.ID})
		return err
	})
	select {
	case err := <-second.Failed():
		require.ErrorIs(t, err, errRemoved)
	case <-ctx.Done():
		t.Fatal("the removed member does not stop")
	}
	require.NoError(t, second.Close())
	_, err = call[etcdserverpb.PutResponse](t, conn, "KV/Put", &etcdserverpb.PutRequest{Key: []byte("k3")})
	require.NoError(t, err)
	_, err = call[etcdserverpb.MemberRemoveResponse](t, conn, "Cluster/MemberRemove", &etcdserverpb.MemberRemoveRequest{ID: added.Member.ID})
	require.ErrorContains(t, err, "member not found")
	list, err := call[etcdserverpb.MemberListResponse](t, conn, "Cluster/MemberList", &etcdserverpb.MemberListRequest{Linearizable: true})
	require.NoError(t, err)
	require.Len(t, list.Members, 2)
}

// One member of three continues alone.
func TestForceNewCluster(t *testing.T) {
	t.Parallel()
	configs := clusterOf(t, 3)
	members := startAll(t, configs)
	_, err := call[etcdserverpb.PutResponse](t, dial(t, members[0]), "KV/Put", &etcdserverpb.PutRequest{Key: []byte("k"), Value: []byte("v")})
	require.NoError(t, err)
	last := members[2]
	require.Eventually(t, func() bool { return last.state.View().Keys.Revision == 2 }, time.Minute, 10*time.Millisecond)
	for _, m := range members {
		require.NoError(t, m.Close())
	}
	c := *configs[2]
	c.ForceNewCluster = true
	m := start(t, &c)
	conn := dial(t, m)
	got, err := call[etcdserverpb.RangeResponse](t, conn, "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("k")})
	require.NoError(t, err)
	require.Len(t, got.Kvs, 1)
	list, err := call[etcdserverpb.MemberListResponse](t, conn, "Cluster/MemberList", &etcdserverpb.MemberListRequest{Linearizable: true})
	require.NoError(t, err)
	require.Len(t, list.Members, 1)
	require.Equal(t, "infra3", list.Members[0].Name)
	_, err = call[etcdserverpb.PutResponse](t, conn, "KV/Put", &etcdserverpb.PutRequest{Key: []byte("k2")})
	require.NoError(t, err)
	require.NoError(t, m.Close())

	// The member then starts without the flag, and also with it.
	for _, again := range []*Config{configs[2], &c} {
		m = start(t, again)
		got, err = call[etcdserverpb.RangeResponse](t, dial(t, m), "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("k2")})
		require.NoError(t, err)
		require.Len(t, got.Kvs, 1)
		require.NoError(t, m.Close())
	}
}

// Without data, for example with a misspelled --data-dir or a disk that is not mounted, the start
// fails. It must not make an empty cluster with the IDs of the old one.
func TestForceNewCluster_NeedsData(t *testing.T) {
	t.Parallel()
	for _, state := range []string{stateNew, stateExisting} {
		c := clusterOf(t, 3)[0]
		c.ForceNewCluster, c.InitialClusterState = true, state
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		m, err := Start(ctx, c, zap.NewNop())
		if err == nil {
			m.Close()
		}
		require.ErrorContains(t, err, "--force-new-cluster goes on with the data of a member, and there is none in --data-dir "+c.DataDir)

		// The data directory is still empty. Without the flag this is a first start.
		c.ForceNewCluster = false
		c.InitialCluster, c.InitialClusterState = "", stateNew
		m, err = Start(ctx, c, zap.NewNop())
		require.NoError(t, err)
		require.NoError(t, m.Close())
	}
}

// A learner serves few RPCs. It is not ready, so that load balancers do not send clients to it.
// After its promotion it is ready.
func TestReadyz_LearnerIsNotReady(t *testing.T) {
	t.Parallel()
	configs := clusterOf(t, 1)
	first := startAll(t, configs)[0]
	c := joins(t, "second", configs)
	c.ListenMetricsURLs = mustURLs("http://" + member.FreeAddress(t))
	conn := dial(t, first)
	added, err := call[etcdserverpb.MemberAddResponse](t, conn, "Cluster/MemberAdd", &etcdserverpb.MemberAddRequest{PeerURLs: urlStrings(c.ListenPeerURLs), IsLearner: true})
	require.NoError(t, err)
	second := start(t, c)
	t.Cleanup(func() { second.Close() })
	get := func(address net.Addr, path string) (int, string) {
		t.Helper()
		res, err := http.Get("http://" + address.String() + path)
		require.NoError(t, err)
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		return res.StatusCode, string(body)
	}
	both := []net.Addr{second.ClientAddresses()[0], second.listeners.metrics[0].Addr()}
	for _, address := range both {
		for _, path := range []string{"/readyz", "/readyz/non_learner"} {
			code, body := get(address, path)
			require.Equal(t, http.StatusServiceUnavailable, code, "%s: %s", path, body)
			require.Contains(t, body, "[-]non_learner failed: not supported for learner\n", path)
		}
		for _, path := range []string{"/livez", "/health", "/readyz?exclude=non_learner"} {
			require.Eventually(t, func() bool { // a read may time out on a busy machine
				code, _ := get(address, path)
				return code == http.StatusOK
			}, time.Minute, 10*time.Millisecond, path)
		}
	}
	change(t, "can only promote a learner", func() error {
		_, err := call[etcdserverpb.MemberPromoteResponse](t, conn, "Cluster/MemberPromote", &etcdserverpb.MemberPromoteRequest{ID: added.Member.ID})
		return err
	})
	for _, address := range both {
		require.Eventually(t, func() bool { // it applies its promotion a moment later
			code, _ := get(address, "/readyz")
			return code == http.StatusOK
		}, time.Minute, 10*time.Millisecond)
	}
}
