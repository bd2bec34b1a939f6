// Package backup saves the data of members with etcdctl, restores it with etcdutl, and serves
// it again.
package backup

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	"etcd.alt/test/member"
)

// tools has the programs as a user runs them.
type tools struct {
	t   testing.TB
	dir string
}

// programs is where the programs are built, once for all tests.
var programs string

func TestMain(m *testing.M) {
	var err error
	if programs, err = os.MkdirTemp("", "backup"); err != nil {
		panic(err)
	}
	status := m.Run()
	_ = os.RemoveAll(programs)
	os.Exit(status)
}

var buildPrograms = sync.OnceValue(func() error {
	out, err := exec.Command("go", "build", "-ldflags=-w", "-o", programs, "etcd.alt/cmd/etcd", "etcd.alt/cmd/etcdctl", "etcd.alt/cmd/etcdutl").CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
})

func build(t testing.TB) tools {
	t.Helper()
	require.NoError(t, buildPrograms())
	return tools{t, programs}
}

func (x tools) path(name string) string { return filepath.Join(x.dir, name) }

func (x tools) run(name string, args ...string) string {
	x.t.Helper()
	cmd := exec.Command(x.path(name), args...)
	var failed strings.Builder
	cmd.Stderr = &failed
	out, err := cmd.Output()
	require.NoError(x.t, err, "%s %s: %s", name, args, failed.String())
	return string(out)
}

// debian returns the path of a program of Debian's etcd. It skips the test if that is not installed.
func debian(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		t.Skipf("Debian's %s is not installed", name)
	}
	return path
}

func connect(t testing.TB, endpoint string) *client.Client {
	t.Helper()
	c, err := client.New(t.Context(), client.Config{Endpoints: []string{endpoint}})
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// A cluster of three is restored from the data of one member. A member that joins later must
// also get the restored data, which is in no log.
func TestRestore_ClusterThatGrows(t *testing.T) {
	t.Parallel()
	x := build(t)
	old := member.Of(t, x.path("etcd"))
	old.Start()
	c := connect(t, old.Address())
	for i := range 100 {
		_, err := c.Put(t.Context(), fmt.Sprintf("key-%02d", i%50), strings.Repeat("value ", i))
		require.NoError(t, err)
	}
	lease, err := c.Grant(t.Context(), 3600)
	require.NoError(t, err)
	_, err = c.Put(t.Context(), "leased", "x", client.WithLease(client.LeaseID(lease.ID)))
	require.NoError(t, err)
	_, err = c.Delete(t.Context(), "key-07")
	require.NoError(t, err)
	_, err = c.Compact(t.Context(), 40)
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "saved.db")
	x.run("etcdctl", "--endpoints", old.Address(), "snapshot", "save", file)
	info, err := os.Stat(file)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode())
	want, err := c.HashKV(t.Context(), old.Address(), 0)
	require.NoError(t, err)
	old.Stop()

	const n = 3
	urls, initial := make([]string, n), make([]string, n)
	for i := range n {
		urls[i] = "http://" + member.FreeAddress(t)
		initial[i] = fmt.Sprintf("m%d=%s", i, urls[i])
	}
	cluster := []string{"--initial-cluster", strings.Join(initial, ","), "--initial-cluster-token", "restored"}
	members := make([]*member.Member, n)
	for i := range n {
		name := fmt.Sprintf("m%d", i)
		dir := filepath.Join(t.TempDir(), name)
		x.run("etcdutl", append([]string{"snapshot", "restore", file, "--data-dir", dir, "--name", name, "--initial-advertise-peer-urls", urls[i]}, cluster...)...)
		members[i] = member.Of(t, x.path("etcd"))
		members[i].Args(append([]string{"--data-dir", dir, "--name", name, "--listen-peer-urls", urls[i], "--initial-advertise-peer-urls", urls[i]}, cluster...)...)
		members[i].Launch()
	}
	same := func(m *member.Member) {
		t.Helper()
		c := connect(t, m.Address())
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			got, err := c.HashKV(context.Background(), m.Address(), want.HashRevision)
			require.NoError(t, err)
			require.Equal(t, want.Hash, got.Hash)
		}, 2*time.Minute, 50*time.Millisecond)
		left, err := c.TimeToLive(t.Context(), client.LeaseID(lease.ID), client.WithAttachedKeys())
		require.NoError(t, err)
		require.Equal(t, [][]byte{[]byte("leased")}, left.Keys)
	}
	for _, m := range members {
		same(m)
	}
	c = connect(t, members[0].Address())
	put, err := c.Put(t.Context(), "new", "x")
	require.NoError(t, err)
	require.Equal(t, want.HashRevision+1, put.Header.Revision)

	url := "http://" + member.FreeAddress(t)
	require.EventuallyWithT(t, func(t *assert.CollectT) { // the members must have been connected for a while
		_, err = c.MemberAdd(context.Background(), []string{url})
		if !errors.Is(err, errs.PeerURLExist) { // else the answer to the first request was lost
			require.NoError(t, err)
		}
	}, 2*time.Minute, 100*time.Millisecond)
	late := member.Of(t, x.path("etcd"))
	late.Args("--name", "late", "--listen-peer-urls", url, "--initial-advertise-peer-urls", url, "--initial-cluster-state", "existing", "--initial-cluster", strings.Join(append(initial, "late="+url), ","))
	late.Start()
	same(late)
}

// A member of Debian's etcd 3.4 is killed. This program continues with its data, and Debian's
// etcd after that.
func TestMigrate_FromUpstreamAndBack(t *testing.T) {
	t.Parallel()
	debians := debian(t, "etcd")
	x := build(t)
	dir := filepath.Join(t.TempDir(), "data")
	on := func(binary string) (*member.Member, *client.Client) {
		t.Helper()
		m := member.Of(t, binary)
		m.Args("--data-dir", dir)
		m.Start()
		return m, connect(t, m.Address())
	}
	old, c := on(debians)
	grant, err := c.Grant(t.Context(), 3600)
	require.NoError(t, err)
	lease := client.LeaseID(grant.ID)
	for i := range 300 {
		_, err := c.Put(t.Context(), fmt.Sprintf("key-%02d", i%50), strings.Repeat("value ", i), client.WithLease(lease))
		require.NoError(t, err)
	}
	hash := func(m *member.Member, c *client.Client) *client.HashKVResponse {
		t.Helper()
		h, err := c.HashKV(t.Context(), m.Address(), 0)
		require.NoError(t, err)
		left, err := c.TimeToLive(t.Context(), lease, client.WithAttachedKeys())
		require.NoError(t, err)
		require.Len(t, left.Keys, 50)
		return h
	}
	want := hash(old, c)
	old.Kill()

	ours, c := on(x.path("etcd"))
	got := hash(ours, c)
	require.Equal(t, want.Hash, got.Hash)
	require.Equal(t, want.Header.MemberId, got.Header.MemberId)
	require.Equal(t, want.Header.ClusterId, got.Header.ClusterId)
	_, err = c.Put(t.Context(), "new", "x")
	require.NoError(t, err)
	_, err = c.Compact(t.Context(), 100)
	require.NoError(t, err)
	want = hash(ours, c)
	ours.Stop()

	x.run("etcdutl", "migrate", "--data-dir", dir, "--to-upstream", "--target-version", "3.4")
	back, c := on(debians)
	got = hash(back, c)
	require.Equal(t, want.Hash, got.Hash)
	require.Equal(t, want.Header.MemberId, got.Header.MemberId)
}

// The restore of upstream 3.4 leaves the members of the old cluster in the database. It has the new ones only after
// they have run. It also keeps the term and the storage version of a snapshot of this program.
func TestMigrate_FromARestoredUpstream(t *testing.T) {
	t.Parallel()
	debians, tool := debian(t, "etcd"), debian(t, "etcdctl")
	x := build(t)
	file := filepath.Join(t.TempDir(), "saved.db")
	first := member.Of(t, x.path("etcd"))
	for range 4 { // each start raises the term
		first.Start()
		first.Stop()
	}
	first.Start()
	x.run("etcdctl", "--endpoints", first.Address(), "snapshot", "save", file)
	first.Kill()
	for _, binaries := range [][]string{{x.path("etcd")}, {debians, x.path("etcd")}} {
		dir := filepath.Join(t.TempDir(), "data")
		out, err := exec.Command(tool, "snapshot", "restore", file, "--data-dir", dir, "--initial-cluster-token", "other").CombinedOutput()
		require.NoError(t, err, "%s", out)
		for _, binary := range binaries {
			m := member.Of(t, binary)
			m.Args("--data-dir", dir)
			m.Start()
			c := connect(t, m.Address())
			_, err = c.Put(t.Context(), "k", "v")
			require.NoError(t, err)
			_, err = c.MemberPromote(t.Context(), 0x1234)
			require.Error(t, err)
			_, err = c.Compact(t.Context(), 2, client.WithCompactPhysical()) // upstream commits its database
			require.True(t, err == nil || errors.Is(err, errs.Compacted), err)
			list, err := c.MemberList(t.Context())
			require.NoError(t, err)
			require.Len(t, list.Members, 1)
			m.Kill()
		}
	}
}

// No key is written after the restore, so only the compaction has the raised revision.
func TestMigrate_KeepsARaisedRevision(t *testing.T) {
	t.Parallel()
	debians := debian(t, "etcd")
	x := build(t)
	file, dir := filepath.Join(t.TempDir(), "saved.db"), filepath.Join(t.TempDir(), "data")
	first := member.Of(t, x.path("etcd"))
	first.Start()
	x.run("etcdctl", "--endpoints", first.Address(), "put", "k", "v")
	x.run("etcdctl", "--endpoints", first.Address(), "snapshot", "save", file)
	first.Stop()
	x.run("etcdutl", "snapshot", "restore", file, "--data-dir", dir, "--bump-revision", "1000", "--mark-compacted")
	x.run("etcdutl", "migrate", "--data-dir", dir, "--to-upstream", "--target-version", "3.4")

	back := member.Of(t, debians)
	back.Args("--data-dir", dir)
	back.Start()
	put, err := connect(t, back.Address()).Put(t.Context(), "k", "new")
	require.NoError(t, err)
	require.EqualValues(t, 1003, put.Header.Revision)
}

// Upstream 3.5 and later leave an empty record when they restore with --bump-revision. The test writes it.
func TestMigrate_KeepsTheHashAfterARaisedRevision(t *testing.T) {
	t.Parallel()
	debians := debian(t, "etcd")
	x := build(t)
	dir := filepath.Join(t.TempDir(), "data")
	// on starts a member, and returns its hash before and after it writes and compacts.
	on := func(program string) (before, after uint32) {
		m := member.Of(t, program)
		m.Args("--data-dir", dir)
		m.Start()
		c := connect(t, m.Address())
		first, err := c.HashKV(t.Context(), m.Address(), 0)
		require.NoError(t, err)
		put, err := c.Put(t.Context(), fmt.Sprint(first.Header.Revision), "v")
		require.NoError(t, err)
		_, err = c.Compact(t.Context(), put.Header.Revision, client.WithCompactPhysical())
		require.NoError(t, err)
		_, err = c.Put(t.Context(), "k", "v")
		require.NoError(t, err)
		second, err := c.HashKV(t.Context(), m.Address(), 0)
		require.NoError(t, err)
		if program == debians {
			m.Kill()
		} else {
			m.Stop()
		}
		return first.Hash, second.Hash
	}
	on(debians)
	db, err := bbolt.Open(filepath.Join(dir, "member", "snap", "db"), 0o600, nil)
	require.NoError(t, err)
	revision := append(binary.BigEndian.AppendUint64(nil, 1000), "_\x00\x00\x00\x00\x00\x00\x00\x00"...)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		return errors.Join(tx.Bucket([]byte("key")).Put(revision, nil), tx.Bucket([]byte("meta")).Put([]byte("scheduledCompactRev"), revision))
	}))
	require.NoError(t, db.Close())

	_, want := on(debians)
	got, wantBack := on(x.path("etcd"))
	require.Equal(t, want, got)
	x.run("etcdutl", "migrate", "--data-dir", dir, "--to-upstream", "--target-version", "3.4")
	got, _ = on(debians)
	require.Equal(t, wantBack, got)
}

// After a start, upstream 3.4 has entries of etcd 2 in its log. Only the next key moves its database past them.
func TestMigrate_FromAnUpstreamThatWasJustRestarted(t *testing.T) {
	t.Parallel()
	debians := debian(t, "etcd")
	x := build(t)
	dir := filepath.Join(t.TempDir(), "data")
	for i, program := range []string{debians, debians, x.path("etcd")} {
		m := member.Of(t, program)
		m.Args("--data-dir", dir)
		m.Start()
		c := connect(t, m.Address())
		if i == 0 {
			_, err := c.Put(t.Context(), "k", "v")
			require.NoError(t, err)
			_, err = c.Compact(t.Context(), 2, client.WithCompactPhysical()) // upstream commits its database
			require.NoError(t, err)
		}
		got, err := c.Get(t.Context(), "k")
		require.NoError(t, err)
		require.Len(t, got.Kvs, 1)
		m.Kill()
	}
}

func TestMigrate_WarnsOfKeysOfTheAPIV2(t *testing.T) {
	t.Parallel()
	debians := debian(t, "etcd")
	x := build(t)
	for _, v2 := range []bool{true, false} {
		dir := filepath.Join(t.TempDir(), "data")
		m := member.Of(t, debians)
		m.Args("--data-dir", dir, "--enable-v2", "--snapshot-count", "1", "--heartbeat-interval", "20", "--election-timeout", "100")
		m.Start()
		if v2 {
			answer, err := http.PostForm("http://"+m.Address()+"/v2/keys/queue", nil)
			require.NoError(t, err)
			require.NoError(t, answer.Body.Close())
			require.Equal(t, http.StatusCreated, answer.StatusCode)
		}
		v3 := connect(t, m.Address())
		_, err := v3.Put(t.Context(), "k", "v")
		require.NoError(t, err)
		_, err = v3.Compact(t.Context(), 2, client.WithCompactPhysical()) // upstream commits its database
		require.NoError(t, err)
		m.Kill()

		ours := member.Of(t, x.path("etcd"))
		ours.Args("--data-dir", dir)
		ours.Start()
		require.Equal(t, v2, strings.Contains(ours.Log(), "API v2"))
	}
}
