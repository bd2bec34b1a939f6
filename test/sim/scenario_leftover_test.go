package sim

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// A snapshot arrives that raft does not need, because the entries have arrived meanwhile. The
// received state must be deleted soon, not only by the next snapshot or a restart: it is a
// complete, open store.
func TestSnapshot_UnneededOneIsDeleted(t *testing.T) {
	c := newSites(t, 3, false)
	leader, third := c.elect(1), c.all[3]
	id := uint64(1000)
	c.put(leader, &id, 10, 1)
	meta, err := leader.m.Checkpoint()
	require.NoError(t, err)
	body, err := leader.m.Open(meta)
	require.NoError(t, err)
	require.NoError(t, third.m.Receive(meta, body))
	require.NoError(t, body.Close())
	require.NoError(t, third.core.Receive(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: new(uint64(1)), To: new(uint64(3)), Term: new(leader.core.Status().Term),
		Snapshot: &raftpb.Snapshot{Metadata: meta}}))
	for range 3000 { // five minutes
		c.tick()
	}
	names, err := third.fs.List("data/member")
	require.NoError(t, err)
	var stores []string
	for _, n := range names {
		if strings.HasPrefix(n, "store-") {
			stores = append(stores, n)
		}
	}
	require.Len(t, stores, 1, "%v", stores)
}
