package mvcc

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/sim/disk"
)

func TestRangeCached_WithAFullCache(t *testing.T) {
	const keys, size = 12, 1000
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 3*size)
	require.NoError(t, err)
	valueOf := func(i int) []byte { return bytes.Repeat([]byte{byte('a' + i)}, size) }
	for i := range keys {
		u.Put(valueOf(i)[:1], valueOf(i), 0)
		u.End()
	}
	v := commit(t, s, u)
	read := func(r *etcdserverpb.RangeRequest, want int) {
		var scratch Scratch
		defer scratch.Release()
		res, ok, err := v.RangeCached(r, &scratch)
		require.NoError(t, err)
		require.True(t, ok)
		require.Len(t, res.KVs, want)
		for i, kv := range res.KVs {
			require.Equal(t, valueOf(i), Value(kv))
		}
		if scratch.buf != nil {
			clear(scratch.buf[:]) // the cache must not have kept any of it
		}
	}
	for range admitEvery {
		require.Nil(t, v.tree.get("a").cached.Load())
		read(&etcdserverpb.RangeRequest{Key: []byte("a")}, 1)
	}
	require.NotNil(t, v.tree.get("a").cached.Load(), "a value that is read often enters the cache")
	for range admitEvery {
		read(everything(0), keys)
	}
}
