package container

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
	"etcd.alt/test/member"
)

// limitedProgram returns a script that runs etcd in a control group with a memory limit.
func limitedProgram(t *testing.T, limit string) string {
	groups, _ := os.ReadFile("/proc/self/cgroup")
	_, own, ok := strings.Cut(string(groups), ":memory:")
	if !ok {
		t.Skip("the kernel has no memory controller of cgroup v1")
	}
	own, _, _ = strings.Cut(own, "\n")
	group, err := os.MkdirTemp(filepath.Join("/sys/fs/cgroup/memory", own), "etcd")
	if err != nil {
		t.Skip("cannot create a control group:", err)
	}
	t.Cleanup(func() { require.NoError(t, os.Remove(group)) })
	require.NoError(t, os.WriteFile(filepath.Join(group, "memory.limit_in_bytes"), []byte(limit), 0))
	require.NoError(t, os.WriteFile(filepath.Join(group, "memory.swappiness"), []byte("0"), 0))
	script := filepath.Join(t.TempDir(), "etcd")
	text := fmt.Appendf(nil, "#!/bin/sh\necho $$ >%q/cgroup.procs && exec %q \"$@\"\n", group, member.Build(t))
	require.NoError(t, os.WriteFile(script, text, 0o700))
	return script
}

// The keys take 130 MB, so the heap cannot double. A copy of the key for each version does not fit either, and
// neither does a delete of all keys.
func TestMember_RunsAndRestartsWithinItsLimit(t *testing.T) {
	const keys, keyBytes, versions, perTxn = 65_000, 2000, 2, 100
	m := member.Of(t, limitedProgram(t, "352M"))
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
