package mvcc

import (
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

func TestIsNewest_FindsLaterPutsAndDeletes(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 0)
	require.NoError(t, err)
	keys := []string{"kept", "replaced", "deleted", "deleted at once"}
	for _, key := range keys {
		u.Put([]byte(key), nil, 0)
	}
	deleteKey(t, u, "deleted at once")
	first := u.End()
	u.Put([]byte("replaced"), nil, 0)
	deleteKey(t, u, "deleted")
	u.End()
	commit(t, s, u)
	for sub, key := range keys {
		newest, err := IsNewest(s, []byte(key), store.Revision{Main: first, Sub: int64(sub)})
		require.NoError(t, err)
		require.Equal(t, key == "kept", newest, key)
	}
}
