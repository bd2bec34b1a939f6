package server

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// A member that has lost its disk is started again by the same command, with
// --initial-cluster-state new. Its votes and the acknowledged writes are gone, so it
// must not count for the quorum as before. Upstream asks the other members and refuses
// the start: "member … has already been bootstrapped".
func TestLostDisk_OfAnInitialMember(t *testing.T) {
	t.Parallel()
	configs := steadyClusterOf(t, 3)
	members := startAll(t, configs)
	leader := leaderOf(t, members)
	wiped, late := (leader+1)%3, (leader+2)%3

	require.Eventually(t, func() bool { // it knows the member that will lose its disk
		one, ok := members[late].state.View().Members.Get(members[wiped].state.Data.Identity.MemberID)
		return ok && len(one.ClientURLs) > 0
	}, time.Minute, 10*time.Millisecond)
	require.NoError(t, members[late].Close())
	_, err := call[etcdserverpb.PutResponse](t, dial(t, members[leader]), "KV/Put", &etcdserverpb.PutRequest{Key: []byte("acknowledged"), Value: []byte("v")})
	require.NoError(t, err)
	require.NoError(t, members[wiped].Close())
	require.NoError(t, os.RemoveAll(configs[wiped].directory()))
	require.NoError(t, members[leader].Close())
	startWiped(t, configs[wiped], configs[late])
}

// A member was added and has joined with --initial-cluster-state existing, as `member
// add` prints it. It loses its disk and is started again by the same command.
func TestLostDisk_OfAnAddedMember(t *testing.T) {
	t.Parallel()
	configs := steadyClusterOf(t, 2)
	c := joins(t, "third", configs)
	for _, one := range append(configs, c) {
		one.StrictReconfigCheck = false // the check would delay the test
	}
	members := startAll(t, configs)
	leader := leaderOf(t, members)
	late := 1 - leader
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	added, err := call[etcdserverpb.MemberAddResponse](t, dial(t, members[leader]), "Cluster/MemberAdd", &etcdserverpb.MemberAddRequest{PeerURLs: urlStrings(c.ListenPeerURLs)})
	require.NoError(t, err)
	third, err := Start(ctx, c, zap.NewNop())
	require.NoError(t, err)
	t.Cleanup(func() { third.Close() })
	require.Eventually(t, func() bool { // the member that will lag knows the new one
		one, ok := members[late].state.View().Members.Get(added.Member.ID)
		return ok && len(one.ClientURLs) > 0
	}, time.Minute, 10*time.Millisecond)
	require.Eventually(t, func() bool { return members[late].service.ClusterVersion() != "" }, time.Minute, 10*time.Millisecond)

	require.NoError(t, members[late].Close())
	_, err = call[etcdserverpb.PutResponse](t, dial(t, members[leader]), "KV/Put", &etcdserverpb.PutRequest{Key: []byte("acknowledged"), Value: []byte("v")})
	require.NoError(t, err)
	require.NoError(t, third.Close())
	require.NoError(t, os.RemoveAll(c.directory()))
	require.NoError(t, members[leader].Close())
	startWiped(t, c, configs[late])
}

// A member that has lost its disk is stopped while it asks the others. The next start asks again.
func TestLostDisk_StopDuringTheQuestion(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	asked := make(chan struct{})
	var id uint64
	other := member.StartHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-asked:
			fmt.Fprintf(w, `[{"id":%d,"name":"default","peerURLs":["http://localhost:2380"],"clientURLs":["http://localhost:2379"]}]`, id)
		default:
			close(asked)
			<-r.Context().Done()
		}
	}))
	t.Cleanup(other.Close)
	c.InitialCluster = "default=http://localhost:2380,other=" + other.URL
	_, self, err := c.initialCluster().Members(t.Context())
	require.NoError(t, err)
	id = self.ID
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		<-asked
		cancel()
	}()
	_, err = Start(ctx, c, zap.NewNop())
	require.ErrorIs(t, err, context.Canceled)

	ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err = Start(ctx, c, zap.NewNop())
	require.ErrorContains(t, err, "has already been bootstrapped")
}

// startWiped starts a member that has lost its disk, beside a member that lags. Either
// the start fails, or the member has the acknowledged writes.
func startWiped(t *testing.T, wiped, late *Config) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	started := make(chan *Member, 1)
	go func() {
		m, _ := Start(ctx, late, zap.NewNop())
		started <- m
	}()
	require.Eventually(t, func() bool { // the other member answers
		res, err := http.Get(late.ListenPeerURLs[0].String() + "/members")
		if err != nil {
			return false
		}
		res.Body.Close()
		return res.StatusCode == http.StatusOK
	}, time.Minute, 10*time.Millisecond)
	m, err := Start(ctx, wiped, zap.NewNop())
	if err != nil {
		require.ErrorContains(t, err, "has already been bootstrapped")
		cancel()
		if other := <-started; other != nil {
			other.Close()
		}
		return
	}
	defer m.Close()
	if other := <-started; other != nil {
		defer other.Close()
	}
	res, err := call[etcdserverpb.RangeResponse](t, dial(t, m), "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("acknowledged")})
	require.NoError(t, err)
	require.Len(t, res.Kvs, 1, "a linearizable read sees the acknowledged write")
}
