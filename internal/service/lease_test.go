package service

import (
	"testing"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
)

// Only members that restart after such a grant would attach the keys, and delete them with the lease.
func TestLeaseGrant_RefusesTheIDOfOrphanedKeys(t *testing.T) {
	f := newForgetfulWith(t, func(c *Config) {
		db := c.Machine.Data.Store()
		keys, err := mvcc.Load(db, 1, 0)
		require.NoError(t, err)
		keys.Put([]byte("a"), nil, 7)
		keys.Put([]byte("b"), nil, 7)
		b := db.NewBatch()
		keys.Save(b)
		require.NoError(t, b.Commit())
		keys, err = mvcc.Load(db, keys.End(), 0)
		require.NoError(t, err)
		imported, err := machine.Load(db, keys)
		require.NoError(t, err)
		c.Machine.Replace(imported)
	})
	grant := func(id int64) error {
		return f.conn.Invoke(t.Context(), "/etcdserverpb.Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: id, TTL: 60}, &pb.LeaseGrantResponse{})
	}
	const refusal = "code = FailedPrecondition desc = etcdserver: keys of a missing lease have this ID"
	require.NoError(t, grant(6))
	require.ErrorContains(t, grant(7), refusal)
	require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Put", &pb.PutRequest{Key: []byte("a"), Lease: 6}, &pb.PutResponse{}))
	require.ErrorContains(t, grant(7), refusal)
	require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/DeleteRange", &pb.DeleteRangeRequest{Key: []byte("b")}, &pb.DeleteRangeResponse{}))
	require.NoError(t, grant(7))
}
