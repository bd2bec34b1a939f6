package mvcc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/store"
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
