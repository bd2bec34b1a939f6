package mvcc

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/internal/store"
	"etcd.alt/test/colddisk"
	"etcd.alt/test/sim/disk"
)

// sparseHistory writes n versions of the key "k", each followed by a large value of another key. It returns their agenda.
func sparseHistory(t *testing.T, o store.Options, n int) (*store.Store, *Update, *View, *Agenda) {
	t.Helper()
	o.Dir = "store"
	s, err := store.Open(o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	u, err := Load(s, 1, 0)
	require.NoError(t, err)
	for i := range n {
		u.Put([]byte("k"), fmt.Append(nil, i), 0)
		u.Put([]byte("other"), make([]byte, 24<<10), 0)
		u.End()
	}
	v := commit(t, s, u)
	require.NoError(t, s.Flush())
	a, _ := v.Agenda(interestIn(Interest{Key: []byte("k")}), 2, plentySteps)
	return s, u, v, &a
}

// listedValues returns the values of an agenda from revision 2 on. It calls during after each.
func listedValues(v *View, a *Agenda, during func()) (values []string, err error) {
	_, err = v.ListedChanges(a, 2, 1<<20, func(c *Change) (bool, error) {
		values = append(values, string(Value(c.Record)))
		during()
		return true, nil
	})
	return values, err
}

func TestListedChanges_WaitsOnceForManyRecords(t *testing.T) {
	fs := colddisk.New(vfs.NewMem())
	_, _, v, a := sparseHistory(t, store.Options{FS: fs}, 2*windowRecords)
	want, err := listedValues(v, a, func() {})
	require.NoError(t, err)
	require.Len(t, want, 2*windowRecords)
	require.Zero(t, fs.Counts().Requests, "records in memory")
	fs.Evict()
	got, err := listedValues(v, a, func() {})
	require.NoError(t, err)
	require.Equal(t, want, got)
	require.Equal(t, 3, fs.Counts().Waits, "the first record, and two windows")
}

// The caller gets all changes, or errs.Compacted.
func TestListedChanges_BesideACompaction(t *testing.T) {
	for name, c := range map[string]struct {
		inEngine bool
		want     []string
		err      error
	}{
		"segments": {want: []string{"0", "1", "2"}},
		"format 2": {inEngine: true, want: []string{"0"}, err: errs.Compacted},
	} {
		t.Run(name, func(t *testing.T) {
			s, u, old, a := sparseHistory(t, store.Options{FS: disk.New(), InEngine: c.inEngine}, 3)
			var later *View
			got, err := listedValues(old, a, func() {
				if later == nil {
					later = compactAndSweep(t, s, u, 4)
					require.NoError(t, s.Defragment(t.Context(), nil))
				}
			})
			require.ErrorIs(t, err, c.err)
			require.Equal(t, c.want, got)
			got, err = listedValues(old, a, func() {})
			require.ErrorIs(t, err, errs.Compacted)
			require.Empty(t, got)
			require.False(t, a.Covers(later, 4), "the caller would repeat the call for ever")
		})
	}
}

func TestChanges_EndAtAnErrorWithinARevision(t *testing.T) {
	_, _, v, _ := sparseHistory(t, store.Options{FS: disk.New()}, 1)
	a, _ := v.Agenda(interestIn(Interest{Key: []byte("a"), End: []byte("z")}), 2, plentySteps)
	failure, calls := errors.New("failure"), 0
	fail := func(*Change) (bool, error) {
		calls++
		return true, failure
	}
	_, err := v.ListedChanges(&a, 2, 1<<20, fail)
	require.ErrorIs(t, err, failure)
	_, err = v.Changes(2, 1, 1<<20, allKeys, fail)
	require.ErrorIs(t, err, failure)
	require.Equal(t, 2, calls)
}

// deletions writes n keys, and deletes each one beside a large put. It returns the agenda of the deletions, and its first revision.
func deletions(t *testing.T, fs vfs.FS, n int) (s *store.Store, u *Update, v *View, a Agenda, from int64) {
	t.Helper()
	s, u, _, _ = sparseHistory(t, store.Options{FS: fs}, 0)
	for i := range n {
		u.Put(fmt.Append(nil, "k", i), nil, 0)
	}
	u.End()
	for i := range n {
		_, _, err := u.DeleteRange(fmt.Append(nil, "k", i), nil, nil)
		require.NoError(t, err)
		u.Put([]byte("other"), make([]byte, 12<<10), 0)
		u.End()
	}
	v = commit(t, s, u)
	require.NoError(t, s.Flush())
	a, _ = v.Agenda(interestIn(Interest{Key: []byte("k"), End: []byte("l")}), 3, plentySteps)
	return s, u, v, a, 3
}

func TestListedChanges_ReadsNoRecordOfADeletion(t *testing.T) {
	fs := colddisk.New(vfs.NewMem())
	_, _, v, a, from := deletions(t, fs, 10)
	fs.Evict()
	var keys []string
	_, err := v.ListedChanges(&a, from, 1<<20, func(c *Change) (bool, error) {
		keys = append(keys, strings.Clone(c.Key()))
		return true, nil
	})
	require.NoError(t, err)
	require.Equal(t, strings.Fields("k0 k1 k2 k3 k4 k5 k6 k7 k8 k9"), keys)
	require.Zero(t, fs.Counts())
}

func TestListedChanges_SkipsNoDeletionThatASweepRemovesMeanwhile(t *testing.T) {
	s, u, v, _, _ := deletions(t, disk.New(), 3)
	a, _ := v.Agenda(interestIn(Interest{Key: []byte("k0")}), 2, plentySteps)
	got, err := listedValues(v, &a, func() { compactAndSweep(t, s, u, 5) })
	require.ErrorIs(t, err, errs.Compacted)
	require.Len(t, got, 1, "the put")
}
