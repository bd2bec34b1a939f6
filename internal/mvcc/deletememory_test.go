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

func TestTombstoneMemory_OmitsTheCurrentRevisionAndSurvivesALoad(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 0)
	require.NoError(t, err)
	check := func(want int64) {
		t.Helper()
		revision := u.End()
		require.Equal(t, want, commit(t, s, u).TombstoneMemory)
		loaded, err := Load(s, revision, 0)
		require.NoError(t, err)
		require.Equal(t, want, loaded.Publish().TombstoneMemory)
	}
	for _, key := range []string{"a", "bb", "cccc"} {
		u.Put([]byte(key), nil, 0)
	}
	check(0)
	deleteKey(t, u, "bb")
	deleteKey(t, u, "cccc")
	check(0)
	deleteKey(t, u, "a")
	check(2*TombstoneOverhead + 6)
	u.Put([]byte("a"), nil, 0)
	check(3*TombstoneOverhead + 7)
}
