package mvcc

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/sim/disk"
)

func TestCache_IsNotDisplacedByValuesThatAreReadOnce(t *testing.T) {
	const keys, size = 12, 1000
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 4*size)
	require.NoError(t, err)
	valueOf := func(i int) []byte { return bytes.Repeat([]byte{byte('a' + i)}, size) }
	for i := range keys {
		u.Put(valueOf(i)[:1], valueOf(i), 0)
		u.End()
	}
	v := commit(t, s, u)
	require.NoError(t, s.Flush())
	cached := func() (names string) {
		for i := range keys {
			if key := string(valueOf(i)[:1]); v.get(key, v.Revision).cached.Load() != nil {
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
			require.Equal(t, valueOf(0), Value(records[0]))
		}))
		l.Close()
	}
	require.Contains(t, cached(), "a", "a value that is read often enters the cache")
}
