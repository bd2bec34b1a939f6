package server

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/etcdserverpb"
)

// A member that joins publishes its name through the leader. A proposal from before it is
// connected with the leader would be lost.
func TestMember_ProposesWhenItIsConnectedWithTheLeader(t *testing.T) {
	first := clusterOf(t, 1)[0]
	leader := startAll(t, []*Config{first})[0]
	c := clusterOf(t, 1)[0]
	c.Name, c.InitialClusterState = "new", "existing"
	c.InitialCluster = first.InitialCluster + ",new=" + c.ListenPeerURLs[0].String()
	c.ElectionTimeout = 40 * time.Second // so that it waits long enough for the connection
	var proposed atomic.Pointer[time.Time]
	env := defaultEnvironment()
	env.sending = func(send func([]*raftpb.Message)) func([]*raftpb.Message) {
		return func(messages []*raftpb.Message) {
			for _, m := range messages {
				if now := time.Now(); m.GetType() == raftpb.MsgProp {
					proposed.CompareAndSwap(nil, &now)
				}
			}
			send(messages)
		}
	}
	_, err := call[etcdserverpb.MemberAddResponse](t, dial(t, leader), "Cluster/MemberAdd", &etcdserverpb.MemberAddRequest{PeerURLs: urlStrings(c.ListenPeerURLs), IsLearner: true})
	require.NoError(t, err)
	joined := startWith(t, c, env)
	connected := joined.peers.transport.ActiveSince(leader.state.Data.Identity.MemberID)
	require.False(t, connected.IsZero())
	require.False(t, proposed.Load().Before(connected), "%v before", connected.Sub(*proposed.Load()))
}
