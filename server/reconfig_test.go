package server

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
)

// steady waits until another member has been connected for as long as
// --strict-reconfig-check requires.
func steady(t *testing.T, m *Member, other uint64) {
	t.Helper()
	require.Eventually(t, func() bool {
		since := m.peers.transport.ActiveSince(other)
		return !since.IsZero() && time.Since(since) > 5500*time.Millisecond
	}, time.Minute, 50*time.Millisecond)
}

// Two started voters may add one voter that has not started. They may not add a second
// one, because four voters need three for a quorum. Two calls at the same time both pass
// the first check. The second change waits for the first one, and is then checked again.
func TestMemberAdd_StrictCheckOfConcurrentCalls(t *testing.T) {
	t.Parallel() // the test mostly waits
	configs := clusterOf(t, 2)
	members := startAll(t, configs)
	leader := leaderOf(t, members)
	other := members[1-leader].state.Data.Identity.MemberID
	steady(t, members[leader], other)
	conn := dial(t, members[leader])
	urls := freeAddresses(t, 2)
	var asked sync.WaitGroup
	errs := make([]error, 2)
	for i := range errs {
		asked.Go(func() {
			_, errs[i] = call[etcdserverpb.MemberAddResponse](t, conn, "Cluster/MemberAdd", &etcdserverpb.MemberAddRequest{PeerURLs: []string{"http://" + urls[i]}})
		})
	}
	asked.Wait()
	t.Logf("answers: %v, %v", errs[0], errs[1])
	require.LessOrEqual(t, len(members[leader].state.View().Members.Members), 3,
		"only two of four voters have started: --strict-reconfig-check has allowed the loss of the quorum")
}

// The same two additions at two members. That of the follower reaches the leader when the other one is applied.
func TestMemberAdd_StrictCheckOfAForwardedCall(t *testing.T) {
	t.Parallel() // the test mostly waits
	envs := environments(2, defaultEnvironment())
	var pipes [2]pipe
	for i := range pipes {
		pipes[i].some, envs[i].sending = make(chan struct{}, 1), pipes[i].around
	}
	members := startAllWith(t, steadyClusterOf(t, 2), envs)
	leader := leaderOf(t, members)
	var add [2]func() error
	for i, address := range freeAddresses(t, 2) {
		steady(t, members[i], members[1-i].state.Data.Identity.MemberID)
		conn := dial(t, members[i])
		add[i] = func() error {
			_, err := call[etcdserverpb.MemberAddResponse](t, conn, "Cluster/MemberAdd", &etcdserverpb.MemberAddRequest{PeerURLs: []string{"http://" + address}})
			return err
		}
	}
	toLeader := &pipes[1-leader]
	toLeader.mu.Lock()
	toLeader.shut = true
	toLeader.mu.Unlock()
	forwarded := make(chan error, 1)
	go func() { forwarded <- add[1-leader]() }()
	select {
	case <-toLeader.some:
	case err := <-forwarded:
		t.Fatalf("the addition was not forwarded: %v", err)
	}
	require.NoError(t, add[leader]())
	toLeader.open()
	require.ErrorContains(t, <-forwarded, "not enough started members")
	require.Len(t, members[leader].state.View().Members.Members, 3)
}
