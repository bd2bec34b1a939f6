package container

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
)

// The keys take 130 MB, so the heap cannot double. A copy of the key for each version does not fit either, and
// neither does a delete of all keys.
func TestMember_RunsAndRestartsWithinItsLimit(t *testing.T) {
	const keys, keyBytes, versions, perTxn = 65_000, 2000, 2, 100
	g := newGroup(t, "memory")
	g.set("memory.limit_in_bytes", "352M")
	g.set("memory.swappiness", "0")
	m := g.member()
	m.Start()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c, err := client.New(ctx, client.Config{Endpoints: []string{m.Address()}})
	require.NoError(t, err)
	defer c.Close()
	for first := 0; first < keys*versions; first += perTxn {
		var puts []client.Op
		for i := range perTxn {
			puts = append(puts, client.OpPut(fmt.Sprintf("%0*d", keyBytes, (first+i)%keys), ""))
		}
		_, err := c.Txn().Then(puts...).Commit(ctx)
		require.NoError(t, err, "after %d puts", first)
	}
	_, err = c.Delete(ctx, "0", client.WithPrefix())
	require.ErrorContains(t, err, "request is too large")
	m.Kill()
	m.Start()
	got, err := c.Get(ctx, "0", client.WithPrefix(), client.WithCountOnly())
	require.NoError(t, err)
	require.EqualValues(t, keys, got.Count)
}
