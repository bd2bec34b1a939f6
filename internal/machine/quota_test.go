package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
)

func TestReplace_CountsASnapshotAboveTheQuota(t *testing.T) {
	leader, apply := emptyMachine(t)
	apply(&etcdserverpb.InternalRaftRequest{Put: &etcdserverpb.PutRequest{Key: []byte("k"), Value: make([]byte, 2000)}})
	for quota, want := range map[Quota]uint64{1000: 1, 1 << 20: 0} {
		m, _ := emptyMachine(t)
		m.options.Quota = quota
		snapshot, err := Load(leader.store, leader.keys)
		require.NoError(t, err)
		m.Replace(snapshot)
		require.Equal(t, want, m.View().OverQuota)
	}
}
