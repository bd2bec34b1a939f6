package container

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
	"etcd.alt/test/member"
)

const keyBytes, perTxn = 2000, 100

// caller is a client with the context for its calls.
type caller struct {
	*client.Client
	ctx context.Context
}

func connect(ctx context.Context, t *testing.T, m *member.Member) caller {
	c, err := client.New(ctx, client.Config{Endpoints: []string{m.Address()}})
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return caller{c, ctx}
}

// limited is a member with a memory limit, and its client.
type limited struct {
	caller
	group  group
	member *member.Member
}

func startLimited(t *testing.T, limit string) limited {
	g := newGroup(t, "memory")
	g.limitMemory(limit)
	m := g.member()
	m.Start()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return limited{connect(ctx, t, m), g, m}
}

// fill puts keys until the first error, and returns the number that it has put.
func (c caller) fill(keys int, options ...client.OpOption) (n int, err error) {
	for ; n < keys; n += perTxn {
		var puts []client.Op
		for i := range perTxn {
			puts = append(puts, client.OpPut(fmt.Sprintf("%0*d", keyBytes, n+i), "", options...))
		}
		if _, err := c.Txn().Then(puts...).Commit(c.ctx); err != nil {
			return n, err
		}
	}
	return n, nil
}

// restart kills the member, starts it with a limit, and returns the number of its keys.
func (l limited) restart(t *testing.T, limit string) int {
	l.member.Kill()
	l.group.limitMemory(limit)
	l.member.Start()
	got, err := l.Get(l.ctx, "0", client.WithPrefix(), client.WithCountOnly())
	require.NoError(t, err)
	return int(got.Count)
}

// The keys take 130 MB, and the heap cannot double. A delete of all keys does not fit either. The restart has no room for
// a copy of the key for each version; with its limit, the puts would be refused.
func TestMember_RunsAndRestartsWithinItsLimit(t *testing.T) {
	const keys, versions = 65_000, 2
	l := startLimited(t, "464M")
	for range versions {
		n, err := l.fill(keys)
		require.NoError(t, err, "after %d puts", n)
	}
	_, err := l.Delete(l.ctx, "0", client.WithPrefix())
	require.ErrorContains(t, err, "request is too large")
	require.Equal(t, keys, l.restart(t, "352M"))
}

func TestMember_RefusesKeysThatDoNotFit(t *testing.T) {
	l := startLimited(t, "352M")
	n, err := l.fill(200_000)
	require.ErrorContains(t, err, "database space exceeded")
	require.Greater(t, n, 30_000)
	require.Equal(t, n, l.restart(t, "352M"))
}

func TestMember_KeepsMemoryForTheEndOfALease(t *testing.T) {
	l := startLimited(t, "352M")
	granted, err := l.Grant(l.ctx, 600)
	require.NoError(t, err)
	id := client.LeaseID(granted.ID)
	_, err = l.fill(200_000, client.WithLease(id))
	require.ErrorContains(t, err, "database space exceeded")
	_, err = l.Revoke(l.ctx, id)
	require.NoError(t, err)
	require.Zero(t, l.restart(t, "352M"))
}

// Without compactions, the tombstones would double the memory.
func TestMember_CanBeEmptiedWhenFull(t *testing.T) {
	l := startLimited(t, "256M")
	keys, err := l.fill(200_000)
	require.ErrorContains(t, err, "database space exceeded")
	var revision int64
	compactions := 0
	for n := 0; n < keys; n += perTxn {
		prefix := fmt.Sprintf("%0*d", keyBytes-2, n/perTxn)
		deleted, err := l.Delete(l.ctx, prefix, client.WithPrefix())
		if err != nil {
			require.ErrorContains(t, err, "database space exceeded")
			_, err = l.Compact(l.ctx, revision, client.WithCompactPhysical())
			require.NoError(t, err)
			compactions++
			deleted, err = l.Delete(l.ctx, prefix, client.WithPrefix())
			require.NoError(t, err)
		}
		revision = deleted.Header.Revision
	}
	require.Positive(t, compactions)
	require.Zero(t, l.restart(t, "256M"))
}
