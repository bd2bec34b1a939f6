package server

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// A member answers the call that removes the member itself, and soon. The others close
// their connections to a removed follower, which must still learn of its removal.
func TestMemberRemove_OfTheCalledMember(t *testing.T) {
	t.Parallel() // the test mostly waits
	for name, place := range map[string]struct {
		rounds, beside int
		elections      uint64
	}{"follower": {2, 1, 0}, "leader": {1, 0, 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for round, disturbed := 0, 0; round < place.rounds; {
				configs := clusterOf(t, 3)
				for _, c := range configs {
					c.StrictReconfigCheck = false // the check would delay the test
				}
				members := startAll(t, configs)
				leader := leaderOf(t, members)
				gone, before := members[(leader+place.beside)%3], members[leader].replica.Status().Term
				conn := dial(t, gone)
				stopped := make(chan error, 1)
				go func() { // as main does
					why := <-gone.Failed()
					gone.Close()
					stopped <- why
				}()
				took := member.Stopwatch(t)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				res := new(etcdserverpb.MemberRemoveResponse)
				err := conn.Invoke(ctx, "/etcdserverpb.Cluster/MemberRemove", &etcdserverpb.MemberRemoveRequest{ID: gone.state.Data.Identity.MemberID}, res)
				cancel()
				answered := took()
				require.NoError(t, err)
				require.Len(t, res.Members, 2)
				select {
				case why := <-stopped:
					require.ErrorIs(t, why, errRemoved)
				case <-time.After(time.Minute):
					t.Fatal("the member does not stop")
				}
				t.Logf("answered after %v, stopped after %v", answered, took())
				term := uint64(0)
				for _, m := range members {
					term = max(term, m.replica.Status().Term)
				}
				if term <= before+place.elections {
					require.Less(t, answered, 4*time.Second)
					require.Less(t, took(), 8*time.Second)
					round++
				} else { // a busy machine has caused another election, which takes seconds
					disturbed++
					require.Less(t, disturbed, 10)
				}
				var closing sync.WaitGroup
				for _, m := range members {
					closing.Go(func() { m.Close() })
				}
				closing.Wait()
			}
		})
	}
}

// A client can repeat a write after this error, but not after the stop of the member.
func TestMemberRemove_TheRemovedFollowerHasNoLeader(t *testing.T) {
	t.Parallel()
	configs := steadyClusterOf(t, 3)
	for _, c := range configs {
		c.StrictReconfigCheck = false // the check would delay the test
	}
	members := startAll(t, configs)
	gone := members[(leaderOf(t, members)+1)%3]
	conn := dial(t, gone)
	_, err := call[etcdserverpb.MemberRemoveResponse](t, conn, "Cluster/MemberRemove", &etcdserverpb.MemberRemoveRequest{ID: gone.state.Data.Identity.MemberID})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return gone.replica.Status().Removed }, time.Minute, time.Millisecond)
	ctx := metadata.AppendToOutgoingContext(t.Context(), "hasleader", "true")
	err = conn.Invoke(ctx, "/etcdserverpb.KV/Put", &etcdserverpb.PutRequest{Key: []byte("k")}, new(etcdserverpb.PutResponse))
	require.ErrorContains(t, err, "etcdserver: no leader")
}
