package mvcc

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/internal/store"
	"etcd.alt/test/colddisk"
	"etcd.alt/test/sim/disk"
)

const plentySteps = 1 << 20

func interestIn(all ...Interest) func(func(Interest) bool) { return slices.Values(all) }

// listed reads the changes of an agenda from a revision on, in short calls.
func listed(t *testing.T, v *View, a *Agenda, from int64, r *rand.Rand) (all []told, next int64) {
	t.Helper()
	for next = from; a.Covers(v, next); {
		var err error
		next, err = v.ListedChanges(a, next, 1+r.IntN(1000), func(c *Change) (bool, error) {
			all = append(all, tell(t, v, c))
			return r.IntN(4) > 0, nil
		})
		require.NoError(t, err)
	}
	return all, next
}

// checkAgenda compares the agenda of random interests with the changes since revision from.
func checkAgenda(t *testing.T, v *View, from int64, changes []told, r *rand.Rand) {
	t.Helper()
	var interests []Interest
	for range 1 + r.IntN(3) {
		key := fmt.Sprint("k", r.IntN(25))
		interests = append(interests, Interest{[]byte(key), []byte([]string{"", key + "~", "\x00"}[r.IntN(3)]), from - 5 + r.Int64N(20)})
	}
	a, left := v.Agenda(interestIn(interests...), from, plentySteps)
	if from == v.Compacted {
		require.False(t, a.Covers(v, from))
		return
	}
	var want []told
	for _, c := range changes {
		if slices.ContainsFunc(interests, func(in Interest) bool {
			key, end := string(in.Key), string(in.End)
			return c.main >= in.From && (c.key == key || c.key > key && (end == "\x00" || c.key < end))
		}) {
			want = append(want, c)
		}
	}
	got, next := listed(t, v, &a, from, r)
	require.Equal(t, want, got)
	require.Equal(t, v.Revision+1, next)
	a, _ = v.Agenda(interestIn(interests...), from, r.IntN(plentySteps-left))
	require.False(t, a.Covers(v, from), "with too few steps")
}

func TestAgenda_EndsAfterTheLastRevisionThatFits(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, width := range []int{1, 7, agendaChanges, agendaChanges + 1, 5 * agendaChanges} {
		s := open(t, disk.New())
		u, err := Load(s, 1, 1<<12)
		require.NoError(t, err)
		for range 1 + 3*agendaChanges/width {
			for i := range width {
				u.Put(fmt.Append(nil, "k", i), nil, 0)
			}
			u.Put([]byte("other"), nil, 0)
			u.End()
		}
		v := commit(t, s, u)
		keys := Interest{Key: []byte("k"), End: []byte("l")}
		a, _ := v.Agenda(interestIn(keys, keys), 2, plentySteps)
		got, next := listed(t, v, &a, 2, r)
		revisions := max(1, agendaChanges/width)
		require.Equal(t, width > agendaChanges, a.Large())
		require.EqualValues(t, 2+revisions, next)
		require.Len(t, got, revisions*width)
		require.NoError(t, s.Close())
	}
}

func TestAgenda_ServesLaterViewsOfItsKeyspaceOnly(t *testing.T) {
	s := open(t, disk.New())
	u, err := Load(s, 1, 1<<12)
	require.NoError(t, err)
	put := func() *View {
		u.Put([]byte("k"), nil, 0)
		u.End()
		return commit(t, s, u)
	}
	a, _ := put().Agenda(interestIn(Interest{Key: []byte("k")}), 2, plentySteps)
	later := put()
	require.True(t, a.Covers(later, 2))
	require.False(t, a.Covers(later, 1))
	require.False(t, a.Covers(later, 3))
	other, err := Load(s, later.Revision, 1<<12)
	require.NoError(t, err)
	require.False(t, a.Covers(other.Publish(), 2))
	require.NoError(t, s.Close())
}

func compactAndSweep(t *testing.T, s *store.Store, u *Update, revision int64) *View {
	t.Helper()
	require.NoError(t, u.Compact(revision))
	commit(t, s, u)
	for range 20 {
		b := s.NewBatch()
		_, err := u.Sweep(b, 50)
		require.NoError(t, err)
		require.NoError(t, b.Commit())
	}
	return u.Publish()
}

// A sweep shortens the chains of versions that older views share.
func TestAgenda_SkipsNothingThatASweepHasHidden(t *testing.T) {
	s := open(t, disk.New())
	u, err := Load(s, 1, 1<<12)
	require.NoError(t, err)
	for _, key := range []string{"other", "k", "k"} {
		u.Put([]byte(key), nil, 0)
		u.End()
	}
	old := commit(t, s, u)
	compactAndSweep(t, s, u, 4)
	a, _ := old.Agenda(interestIn(Interest{Key: []byte("k")}), 2, plentySteps)
	require.False(t, a.Covers(old, 2))
	require.NoError(t, s.Close())
}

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

func TestListedChanges_ImportedTombstoneHasOnlyItsKey(t *testing.T) {
	s := open(t, disk.New())
	b := s.NewBatch()
	require.NoError(t, SetRecord(b, store.Revision{Main: 2}, false, appendKeyValue(nil, "k", 2, 2, 1, "v", 0)))
	require.NoError(t, SetRecord(b, store.Revision{Main: 3}, true, appendKeyValue(nil, "k", 2, 3, 1, "v", 0)))
	require.NoError(t, b.Commit())
	u, err := Load(s, 3, 0)
	require.NoError(t, err)
	v, r := u.Publish(), rand.New(rand.NewPCG(1, 2))
	a, _ := v.Agenda(interestIn(Interest{Key: []byte("k")}), 2, plentySteps)
	got, _ := listed(t, v, &a, 2, r)
	require.Len(t, got, 2)
	require.Equal(t, walk(t, v, 2, r), got)
	require.NoError(t, s.Close())
}
