package mvcc

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

func TestDeleteMemory_CountsLiveKeysAndTheirLeases(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 0)
	require.NoError(t, err)
	for key, lease := range map[string]int64{"a": 0, "bb": 7, "c": 0} {
		u.Put([]byte(key), nil, lease)
	}
	deleteKey(t, u, "c")
	u.End()
	v := commit(t, s, u)
	all := v.DeleteMemory([]byte("a"), []byte("z"), math.MaxInt64)
	require.EqualValues(t, 455+710, all)
	require.LessOrEqual(t, all, v.MostDeleteMemory())
	require.EqualValues(t, 455, v.DeleteMemory([]byte("a"), []byte("z"), 1))
}
