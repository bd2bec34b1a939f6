package roll

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
	"etcd.alt/internal/utl"
	"etcd.alt/test/member"
)

// After a restore with --bump-revision, the hashes include a marker that the released version does not know.
func TestRestoredCluster_TakesAReleasedMemberWithoutAnAlarm(t *testing.T) {
	older, newer := released(t), member.Build(t)
	a, b := member.Of(t, newer), member.Of(t, older)
	f := &fleet{t: t, members: []*member.Member{a, b}}
	for _, m := range f.members {
		c, err := client.New(t.Context(), client.Config{Endpoints: []string{m.Address()}})
		require.NoError(t, err)
		t.Cleanup(func() { c.Close() })
		f.clients = append(f.clients, c)
	}
	c, urlA, urlB := f.clients[0], "http://"+member.FreeAddress(t), "http://"+member.FreeAddress(t)
	a.Start()
	_, err := c.Put(t.Context(), "k", "v")
	require.NoError(t, err)
	file := save(t, c)
	a.Stop()

	require.NoError(t, os.RemoveAll(a.DataDir()))
	identity := []string{"--name", "a", "--initial-advertise-peer-urls", urlA, "--initial-cluster", "a=" + urlA}
	var said strings.Builder
	require.Zero(t, utl.Main(append([]string{"snapshot", "restore", file, "--data-dir", a.DataDir(), "--bump-revision=1000", "--mark-compacted"}, identity...), &said, &said), "%s", &said)
	a.Args(append(identity, "--listen-peer-urls", urlA, "--corrupt-check-time=100ms")...)
	a.Start()
	f.persist("add a member", func(ctx context.Context) error {
		_, err := c.MemberAdd(ctx, []string{urlB})
		return err
	})
	b.Args("--name", "b", "--listen-peer-urls", urlB, "--initial-advertise-peer-urls", urlB, "--initial-cluster", "a="+urlA+",b="+urlB, "--initial-cluster-state=existing")
	b.Start()
	members, err := c.MemberList(t.Context())
	require.NoError(t, err)
	f.ids = []uint64{members.Header.MemberId}
	for _, m := range members.Members {
		if m.ID != f.ids[0] {
			f.ids = append(f.ids, m.ID)
		}
	}
	f.lead(0) // only the leader compares

	skipped := func() int { return strings.Count(a.Log(), "cannot compare the hash of a member") }
	differ := func() bool { return strings.Contains(a.Log(), "found different hash values") }
	before := skipped()
	require.Eventually(t, func() bool { return skipped() >= before+2 || differ() }, patience, 20*time.Millisecond)
	require.False(t, differ())

	b.Stop()
	b.Use(newer)
	b.Start()
	f.agree()
}

// save writes a snapshot to a file, and returns its path.
func save(t *testing.T, c *client.Client) string {
	t.Helper()
	snapshot, err := c.Snapshot(t.Context())
	require.NoError(t, err)
	defer snapshot.Close()
	content, err := io.ReadAll(snapshot)
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "snapshot.db")
	require.NoError(t, os.WriteFile(file, content, 0o600))
	return file
}
