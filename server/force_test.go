package server

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	pb "etcd.alt/api/etcdserverpb"
)

// A restart for a snapshot does not show that the flag was removed from the unit file.
func TestForceNewCluster_StaysRecordedAfterARestartInTheProcess(t *testing.T) {
	t.Parallel()
	config, env := clusterOf(t, 1)[0], defaultEnvironment()
	require.NoError(t, start(t, config).Close())
	config.ForceNewCluster, env.processForced = true, true
	starts := 0
	require.NoError(t, withRestarts(t.Context(), config, func(c *Config) (restart bool, err error) {
		starts++
		m := startWith(t, c, env)
		was, err := m.state.Data.WasForced()
		require.NoError(t, err)
		require.True(t, was, "start %d", starts)
		return starts < 2, m.Close()
	}))
}

// The flag stays in a unit file while the cluster grows to three members again.
func TestForceNewCluster_IsRefusedIfItWasForgotten(t *testing.T) {
	t.Parallel()
	configs := clusterOf(t, 1)
	configs[0].StrictReconfigCheck = false
	require.NoError(t, start(t, configs[0]).Close())
	forced := new(*configs[0])
	forced.ForceNewCluster = true
	members := []*Member{start(t, forced)}
	for _, name := range []string{"second", "third"} {
		c := joins(t, name, configs)
		change(t, "already exists", func() error {
			_, err := call[pb.MemberAddResponse](t, dial(t, members[0]), "Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: urlStrings(c.ListenPeerURLs)})
			return err
		})
		configs, members = append(configs, c), append(members, start(t, c))
	}
	require.NoError(t, members[0].Close())
	require.ErrorContains(t, <-startInBackground(t, forced, zap.NewNop()), "--force-new-cluster: the last start had this flag, too")

	// Without a majority of the others, the flag is needed again.
	require.NoError(t, members[1].Close())
	again := start(t, forced)
	require.NoError(t, again.peers.deliver(&raftpb.Message{ // the third member may still lead
		Type: raftpb.MsgHeartbeat.Enum(), From: &members[2].state.Data.Identity.MemberID, Term: new(again.replica.Status().Term),
	}))
	putKeys(t, again, "k")
	require.Len(t, again.state.View().Members.Members, 1)

	// A start without the flag ends the record.
	require.NoError(t, again.Close())
	was, err := start(t, configs[0]).state.Data.WasForced()
	require.NoError(t, err)
	require.False(t, was)
}
