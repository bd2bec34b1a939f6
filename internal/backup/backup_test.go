package backup

import (
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"etcd.alt/api/errs"
	"etcd.alt/api/leasepb"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/member"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// upstreams returns the path of a snapshot that etcdctl 3.7.1 saved from a member of upstream.
func upstreams(t testing.TB) string {
	t.Helper()
	f, err := os.Open("testdata/upstream-3.7.1.db.gz")
	require.NoError(t, err)
	defer f.Close()
	unzipped, err := gzip.NewReader(f)
	require.NoError(t, err)
	all, err := io.ReadAll(unzipped)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "upstream.db")
	require.NoError(t, os.WriteFile(path, all, 0o600))
	return path
}

func newStore(t testing.TB) *store.Store {
	t.Helper()
	s, err := store.Open(store.Options{FS: disk.New(), Dir: "store", DisableAutomaticCompactions: true})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

var one = []member.Member{{ID: 7, Name: "one", PeerURLs: []string{"http://127.0.0.1:1"}}}

// restored returns a store with the state of a snapshot.
func restored(t testing.TB, path string, o Options) *store.Store {
	t.Helper()
	f, err := Open(vfs.Default, path)
	require.NoError(t, err)
	defer f.Close()
	require.NoError(t, f.Verify())
	s := newStore(t)
	o.Members = one
	a, err := f.Restore(s, o)
	require.NoError(t, err)
	b := s.NewBatch()
	b.SetApplied(a)
	require.NoError(t, b.Commit())
	return s
}

func saved(t testing.TB, s *store.Store) string {
	t.Helper()
	snapshot, err := New(s)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "saved.db")
	f, err := os.Create(path)
	require.NoError(t, err)
	n, err := snapshot.WriteTo(f)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.Equal(t, n, info.Size())
	require.Equal(t, snapshot.Bytes(), info.Size())
	return path
}

// buckets reads a file with the library that upstream uses.
func buckets(t testing.TB, path string) map[string]map[string]string {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	all := map[string]map[string]string{}
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			keys := map[string]string{}
			all[string(name)] = keys
			return b.ForEach(func(k, v []byte) error { keys[string(k)] = string(v); return nil })
		})
	}))
	return all
}

func TestStatus_EqualsThatOfUpstream(t *testing.T) {
	f, err := Open(vfs.Default, upstreams(t))
	require.NoError(t, err)
	defer f.Close()
	status, err := f.Status()
	require.NoError(t, err)
	require.Equal(t, Status{Hash: 1103506002, Revision: 43, Keys: 19, Bytes: 24576, Version: "3.7.0"}, status)
}

// The hashes are those that upstream's member gave.
func TestRestore_KeepsTheHashesOfAllRevisions(t *testing.T) {
	s := restored(t, upstreams(t), Options{})
	a, _, err := s.Applied()
	require.NoError(t, err)
	require.EqualValues(t, 43, a.Revision)
	keys, err := mvcc.Load(s, a.Revision, 1<<20)
	require.NoError(t, err)
	f, err := Open(vfs.Default, upstreams(t))
	require.NoError(t, err)
	defer f.Close()
	for revision, sum := range map[int64]uint32{34: 1285080105, 35: 197127780, 38: 1844199975, 41: 3474512275, 43: 2174887916} {
		want := mvcc.Hash{Hash: sum, Revision: revision, Compacted: 34}
		h, err := keys.Now().Hash(revision)
		require.NoError(t, err)
		require.Equal(t, want, h)
		h, err = f.HashKV(revision)
		require.NoError(t, err)
		require.Equal(t, want, h)
	}
	_, err = f.HashKV(33)
	require.ErrorIs(t, err, errs.Compacted)
	_, err = f.HashKV(44)
	require.ErrorIs(t, err, errs.FutureRev)
}

// The hash is the one that upstream's members give.
func TestHashKV_HashesNoRecordsAtANegativeRevision(t *testing.T) {
	f, err := Open(vfs.Default, upstreams(t))
	require.NoError(t, err)
	defer f.Close()
	for _, revision := range []int64{-1, -2} {
		h, err := f.HashKV(revision)
		require.NoError(t, err)
		require.Equal(t, mvcc.Hash{Hash: 1084519789, Revision: revision, Compacted: 34}, h)
	}
}

// A file that is saved before the sweep has ended still has compacted records.
func TestHashKV_EqualsThatOfTheMemberBeforeTheSweep(t *testing.T) {
	const newest = 7
	for compacted := int64(1); compacted <= newest; compacted++ {
		s := newStore(t)
		u, err := mvcc.Load(s, 1, 1<<20)
		require.NoError(t, err)
		for _, key := range []string{"a", "b"} {
			for range 2 {
				u.Put([]byte(key), []byte("value"), 0)
				u.End()
			}
			_, _, err = u.DeleteRange([]byte(key), nil, nil)
			require.NoError(t, err)
			u.End()
		}
		require.NoError(t, u.Compact(compacted))
		b := s.NewBatch()
		u.Save(b)
		b.SetApplied(store.Applied{Index: newest, Term: 1, Revision: newest})
		require.NoError(t, b.Commit())
		keys, err := mvcc.Load(s, newest, 1<<20)
		require.NoError(t, err)
		f, err := Open(vfs.Default, saved(t, s))
		require.NoError(t, err)
		defer f.Close()
		for revision := compacted; revision <= newest; revision++ {
			want, err := keys.Now().Hash(revision)
			require.NoError(t, err)
			got, err := f.HashKV(revision)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
	}
}

func TestWriteTo_GivesBackWhatWasRestored(t *testing.T) {
	first := upstreams(t)
	want, got := buckets(t, first), buckets(t, saved(t, restored(t, first, Options{})))
	require.Equal(t, map[string]string{"7": `{"id":7,"peerURLs":["http://127.0.0.1:1"],"name":"one"}`}, got["members"])
	require.Equal(t, `{"voters":[7],"auto_leave":false}`, got["meta"]["confState"])
	require.Equal(t, want["meta"]["scheduledCompactRev"], got["meta"]["scheduledCompactRev"])
	for _, of := range []map[string]map[string]string{want, got} {
		for _, bucket := range []string{"members", "meta", "cluster"} { // of the cluster, not of its data
			delete(of, bucket)
		}
	}
	require.Equal(t, want, got)
}

func TestRestore_RaisesTheRevision(t *testing.T) {
	s := restored(t, upstreams(t), Options{BumpRevision: 1000, MarkCompacted: true})
	a, _, err := s.Applied()
	require.NoError(t, err)
	require.EqualValues(t, 1043, a.Revision)
	compacted, ok, err := mvcc.Compacted(s)
	require.NoError(t, err)
	require.True(t, ok)
	require.EqualValues(t, 1043, compacted)
	marker, err := mvcc.Marker(s)
	require.NoError(t, err)
	require.EqualValues(t, 1043, marker, "as after upstream's restore")

	again := restored(t, saved(t, s), Options{})
	a, _, err = again.Applied()
	require.NoError(t, err)
	require.EqualValues(t, 1043, a.Revision)

	// Without a compaction there, the file has a record for the revision.
	a, _, err = restored(t, saved(t, restored(t, upstreams(t), Options{BumpRevision: 5})), Options{}).Applied()
	require.NoError(t, err)
	require.EqualValues(t, 48, a.Revision)
}

// The rests come often enough for small records, too: they cost more than their bytes.
func TestNewPaced_RestsAmongSmallRecords(t *testing.T) {
	const records = 10_000
	s := newStore(t)
	u, err := mvcc.Load(s, 1, 1<<20)
	require.NoError(t, err)
	for i := range records {
		u.Put(fmt.Appendf(nil, "%d", i), nil, 0)
		u.End()
	}
	b := s.NewBatch()
	u.Save(b)
	b.SetApplied(store.Applied{Index: records + 1, Term: 1, Revision: records + 1})
	require.NoError(t, b.Commit())
	requireRests(t, s, records/200)
}

func TestNewPaced_RestsAmongLeases(t *testing.T) {
	const n = 10_000
	s := newStore(t)
	leases, err := lease.Load(s)
	require.NoError(t, err)
	b := s.NewBatch()
	for id := range int64(n) {
		leases.Grant(b, id+1, 60)
	}
	require.NoError(t, b.Commit())
	requireRests(t, s, n/200)
}

// requireRests requires more than n rests while a snapshot of s is planned, and again while it is written.
func requireRests(t *testing.T, s *store.Store, n int) {
	t.Helper()
	rests := 0
	file, err := NewPaced(t.Context(), s, func() { rests++ })
	require.NoError(t, err)
	require.Greater(t, rests, n)
	rests = 0
	_, err = file.WriteTo(io.Discard)
	require.NoError(t, err)
	require.Greater(t, rests, n)
}

func TestVerify_FindsDamage(t *testing.T) {
	path := upstreams(t)
	good, err := os.ReadFile(path)
	require.NoError(t, err)
	refused := func(content []byte, why string) {
		t.Helper()
		require.NoError(t, os.WriteFile(path, content, 0o600))
		f, err := Open(vfs.Default, path)
		if err == nil {
			err = f.Verify()
			require.NoError(t, f.Close())
		}
		require.ErrorContains(t, err, path)
		require.ErrorContains(t, err, why)
	}
	damaged := append([]byte{}, good...)
	damaged[9000] ^= 1
	refused(damaged, "is damaged")
	refused(good[:len(good)-32], "no SHA-256")
	refused(good[:len(good)-4096], "cut off")
	refused([]byte("key=value\n"), "not a bbolt database")
	refused(nil, "not a bbolt database")
}

func TestWriteTo_GivesLeasesTheirFullTTL(t *testing.T) {
	s := restored(t, upstreams(t), Options{})
	leases, err := lease.Load(s)
	require.NoError(t, err)
	b := s.NewBatch()
	leases.Grant(b, 77, 60)
	leases.Checkpoint(b, 77, 5)
	require.NoError(t, b.Commit())

	leases, err = lease.Load(restored(t, saved(t, s), Options{}))
	require.NoError(t, err)
	got, _ := leases.Get(77)
	require.Equal(t, lease.Lease{ID: 77, TTL: 60}, got)
}

// A file of upstream may have checkpoints. Only a conversion keeps them, because its cluster goes on.
func TestRestore_GivesLeasesTheirFullTTL(t *testing.T) {
	path := upstreams(t)
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
	require.NoError(t, err)
	record, err := (&leasepb.Lease{ID: 77, TTL: 60, RemainingTTL: 5}).MarshalVT()
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte(leaseBucket)).Put(binary.BigEndian.AppendUint64(nil, 77), record)
	}))
	require.NoError(t, db.Close())
	f, err := Open(vfs.Default, path)
	require.NoError(t, err)
	defer f.Close()

	fresh, converted := newStore(t), newStore(t)
	_, err = f.Restore(fresh, Options{Members: one})
	require.NoError(t, err)
	_, err = f.Convert(t.Context(), converted, nil)
	require.NoError(t, err)
	for s, remaining := range map[*store.Store]int64{fresh: 0, converted: 5} {
		leases, err := lease.Load(s)
		require.NoError(t, err)
		got, _ := leases.Get(77)
		require.Equal(t, lease.Lease{ID: 77, TTL: 60, Remaining: remaining}, got)
	}
}

func TestWriteTo_HasTheVersionOfACluster36(t *testing.T) {
	s := restored(t, upstreams(t), Options{})
	require.Equal(t, "3.7.0", buckets(t, saved(t, s))["meta"]["storageVersion"])
	members, err := machine.LoadMembers(s)
	require.NoError(t, err)
	members.Version = "3.6.0"
	b := s.NewBatch()
	require.NoError(t, machine.SaveMembers(b, members))
	require.NoError(t, b.Commit())
	require.Equal(t, "3.6.0", buckets(t, saved(t, s))["meta"]["storageVersion"])
}

func TestWriteTo_FinishesACompactionAtRevisionZero(t *testing.T) {
	s := newStore(t)
	u, err := mvcc.Load(s, 1, 1<<20)
	require.NoError(t, err)
	require.NoError(t, u.Compact(0))
	b := s.NewBatch()
	u.Save(b)
	require.NoError(t, b.Commit())
	require.Contains(t, buckets(t, saved(t, s))["meta"], finishedCompactKey)
}

// withKeys returns a store with n keys, which are all put at revision 2.
func withKeys(t *testing.T, n, valueBytes int, compact bool) *store.Store {
	t.Helper()
	s := newStore(t)
	u, err := mvcc.Load(s, 1, 1<<20)
	require.NoError(t, err)
	for i := range n {
		u.Put(fmt.Appendf(nil, "%016d", i), make([]byte, valueBytes), 0)
	}
	u.End()
	if compact {
		require.NoError(t, u.Compact(2))
	}
	b := s.NewBatch()
	u.Save(b)
	b.SetApplied(store.Applied{Index: 2, Term: 1, Revision: 2})
	require.NoError(t, b.Commit())
	return s
}

func TestFile_NeedsLittleMemoryForStatusAndHash(t *testing.T) {
	const keys, valueBytes = 4000, 250
	status := func(f *File) error { _, err := f.Status(); return err }
	hash := func(f *File) error { _, err := f.HashKV(0); return err }
	for name, c := range map[string]struct {
		read        func(*File) error
		compact     bool
		bytesPerKey uint64
	}{
		"status":                    {status, true, 200},
		"hash":                      {hash, true, 200},
		"hash without a compaction": {hash, false, 50},
	} {
		t.Run(name, func(t *testing.T) {
			f, err := Open(vfs.Default, saved(t, withKeys(t, keys, valueBytes, c.compact)))
			require.NoError(t, err)
			defer f.Close()
			least := uint64(math.MaxUint64)
			for range 3 { // other goroutines allocate, too
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				require.NoError(t, c.read(f))
				runtime.ReadMemStats(&after)
				least = min(least, after.TotalAlloc-before.TotalAlloc)
			}
			require.Less(t, least/keys, c.bytesPerKey)
		})
	}
}
