package mvcc

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/sim/disk"
)

const letters, letterBytes = 12, 1000

// letterValue returns the value of the i-th letter. Its first byte is the key.
func letterValue(i int) []byte { return bytes.Repeat([]byte{byte('a' + i)}, letterBytes) }

// withFullCache returns a view with the keys a to l. Its cache has room for the last three values.
func withFullCache(t *testing.T) *View {
	s := open(t, disk.New())
	t.Cleanup(func() { s.Close() })
	u, err := Load(s, 1, 4*letterBytes)
	require.NoError(t, err)
	for i := range letters {
		u.Put(letterValue(i)[:1], letterValue(i), 0)
		u.End()
	}
	return commit(t, s, u)
}

func TestRangeCached_WithAFullCache(t *testing.T) {
	v := withFullCache(t)
	read := func(r *etcdserverpb.RangeRequest, want int) {
		var scratch Scratch
		defer scratch.Release()
		res, ok, err := v.RangeCached(r, &scratch)
		require.NoError(t, err)
		require.True(t, ok)
		require.Len(t, res.KVs, want)
		for i, kv := range res.KVs {
			require.Equal(t, letterValue(i), Value(kv))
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
		read(everything(0), letters)
	}
}

func TestCache_IsNotDisplacedByValuesThatAreReadOnce(t *testing.T) {
	v := withFullCache(t)
	require.NoError(t, v.keyspace.store.Flush())
	cached := func() (names string) {
		for i := range letters {
			if key := string(letterValue(i)[:1]); v.get(key, v.Revision).cached.Load() != nil {
				names += key
			}
		}
		return names
	}
	for range admitEvery {
		require.Equal(t, "jkl", cached())
		l, err := v.List(&etcdserverpb.RangeRequest{Key: []byte("a")}, 1<<20)
		require.NoError(t, err)
		require.NoError(t, l.Whole(func(records [][]byte) {
			require.Len(t, records, 1)
			require.Equal(t, letterValue(0), Value(records[0]))
		}))
		l.Close()
	}
	require.Contains(t, cached(), "a", "a value that is read often enters the cache")
}
