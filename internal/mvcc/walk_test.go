package mvcc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

func numbered(i int) []byte { return fmt.Appendf(nil, "%07d", i) }

// withKeys returns an Update with n numbered keys of revision 2.
func withKeys(t testing.TB, n int) (*store.Store, *Update) {
	s := open(t, disk.New())
	t.Cleanup(func() { s.Close() })
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	for i := range n {
		u.Put(numbered(i), nil, 0)
	}
	u.End()
	commit(t, s, u)
	return s, u
}

// deleteKeys deletes the keys with a number in [begin, end), and closes the entry.
func deleteKeys(t testing.TB, u *Update, begin, end int) {
	_, _, err := u.DeleteRange(numbered(begin), numbered(end), nil)
	require.NoError(t, err)
	u.End()
}

// Walks and counts that skip subtrees equal a walk of all keys: at all revisions, in old views, and after sweeps and loads.
func TestWalk_EqualsAWalkOfAllKeys(t *testing.T) {
	const keys = 6000 // three levels
	r := rand.New(rand.NewPCG(3, 4))
	s, u := withKeys(t, keys)
	old := u.Publish()
	for round := range 120 {
		if begin := r.IntN(keys); r.IntN(2) == 0 {
			deleteKeys(t, u, begin, begin+r.IntN(1500))
		} else {
			for i := range r.IntN(500) {
				u.Put(numbered(begin+i), nil, 0)
			}
			u.End()
		}
		u.epochs.floor = u.Revision()
		now := commit(t, s, u)
		for _, v := range slices.Repeat([]*View{now, old}, 4) {
			rev := max(v.Revision-r.Int64N(12), v.Compacted, 1)
			end := [][]byte{{0}, numbered(keys / 2), numbered(r.IntN(keys))}[r.IntN(3)]
			checkWalks(t, v, newSpan(numbered(r.IntN(keys)), end), rev)
		}
		switch round % 30 {
		case 19:
			require.NoError(t, u.Compact(u.Revision()-5))
			old = commit(t, s, u)
			sweepAll(t, s, u)
		case 29:
			var err error
			u, err = Load(s, u.Revision(), 1<<20)
			require.NoError(t, err)
		}
	}
}

func checkWalks(t *testing.T, v *View, s span, rev int64) {
	var want []string
	v.tree.each(func(key string, head *version) bool {
		if s.has(key) && head.liveAt(rev) != nil {
			want = append(want, key)
		}
		return true
	})
	require.Equal(t, len(want), v.count(s, rev))
	require.Equal(t, len(want), v.countPage(s, rev))
	for _, reverse := range []bool{false, true} {
		var got []string
		v.walkLive(s, rev, reverse, func(f found) bool { got = append(got, f.key); return true })
		require.True(t, slices.Equal(want, got), "%+v at %d of %d", s, rev, v.Revision)
		slices.Reverse(want)
	}
}

func TestWalk_SkipsDeletedKeys(t *testing.T) {
	s, u := withKeys(t, 10_000)
	deleteKeys(t, u, 1, 9_999)
	v, all := commit(t, s, u), newSpan([]byte{0}, []byte{0})
	for _, walk := range []func(span, int64, visitor){v.tree.ascend, v.tree.descend} {
		visits := 0
		walk(all, v.Revision, func(string, *version) bool { visits++; return true })
		require.LessOrEqual(t, visits, 2*fanout)
	}
	room := NewRoom()
	require.True(t, v.Fits(everything(0), &room))
}

func TestWalk_FindsADeletedKeyAfterItsLeafIsMerged(t *testing.T) {
	s, u := withKeys(t, 2*fanout)
	deleteKeys(t, u, 1, 2*fanout-1)
	deleteKeys(t, u, 0, 1)
	compacted := u.Revision()
	deleteKeys(t, u, 0, 2*fanout)
	require.NoError(t, u.Compact(compacted))
	commit(t, s, u)
	sweepAll(t, s, u)
	v := u.Publish()
	require.True(t, v.tree.root.leaf())
	require.Len(t, must(v.Range(everything(compacted))).KVs, 1)
}

// A transaction writes, reads a range, and deletes it. The range is listed after the entry.
func TestWalk_FindsKeysThatTheSameEntryDeletesLater(t *testing.T) {
	s, u := withKeys(t, 1000)
	u.Put([]byte("other"), nil, 0)
	want := must(u.Now().Range(everything(0)))
	later := must(u.Read(everything(0), &Room{})).Later
	deleteKeys(t, u, 0, 1000)
	commit(t, s, u)
	(&owed{listing: later, want: want, release: func() {}}).check(t, 0)
}

// withoutLeaves returns a copy of a view with two levels. A read panics if it visits a leaf with an index in [begin, end).
func withoutLeaves(v *View, begin, end int) *View {
	c, root := *v, *v.tree.root
	c.tree.root, root.kids = &root, slices.Clone(root.kids)
	for i := begin; i < end; i++ {
		root.kids[i] = &node{live: root.kids[i].live, settled: root.kids[i].settled, heads: root.kids[i].heads}
	}
	return &c
}

func TestRange_SortedByKeyEndsAtItsLimit(t *testing.T) {
	_, u := withKeys(t, 10*fanout)
	v := withoutLeaves(u.Publish(), 1, 9)
	require.Panics(t, func() { must(v.Range(everything(0))) })
	for order, first := range map[etcdserverpb.RangeRequest_SortOrder]int{etcdserverpb.RangeRequest_ASCEND: 0, etcdserverpb.RangeRequest_DESCEND: 10*fanout - 1} {
		for minRevision := range int64(2) {
			r := everything(0)
			r.SortOrder, r.Limit, r.MinModRevision = order, 1, minRevision
			want := Result{KVs: [][]byte{newKeyValue(numbered(first), 2, 2, 1, nil, 0)}, Count: 10 * fanout, More: true}
			require.Equal(t, want, must(v.Range(r)))
			require.EqualValues(t, len(want.KVs[0]), v.AnswerBytes(r, 1<<20))
		}
	}
}

func TestCount_BeforeTheEpochsWalksOnlyChangedLeavesOnce(t *testing.T) {
	s, u := withKeys(t, 10*fanout)
	deleteKeys(t, u, 8*fanout, 10*fanout)
	u.epochs.floor = u.Revision()
	v := commit(t, s, u)
	for page, unread := range []*View{withoutLeaves(v, 1, 8), withoutLeaves(v, 1, 10), withoutLeaves(v, 1, 10)} {
		l, err := unread.List(&etcdserverpb.RangeRequest{Key: numbered(10 * page), RangeEnd: []byte{0}, Limit: 10, Revision: 2}, 0)
		require.NoError(t, err)
		require.EqualValues(t, 10*fanout-10*page, l.Count)
		require.Equal(t, 1, withoutLeaves(v, 1, 9).countPage(newSpan(numbered(10*fanout-1), []byte{0}), 2), "another list")
	}
}

// BenchmarkWalk reads a few keys, without their values, from an index of a million.
func BenchmarkWalk(b *testing.B) {
	const keys = 1_000_000
	s, u := withKeys(b, keys)
	full := u.Publish()
	deleteKeys(b, u, 0, keys-1)
	deleted := commit(b, s, u)
	run := func(name string, v *View, r *etcdserverpb.RangeRequest, step int) {
		b.Run(name, func(b *testing.B) {
			for i := 0; b.Loop(); i += step {
				r.Key, r.RangeEnd, r.KeysOnly = numbered(i%keys), []byte{0}, true
				l, err := v.List(r, 1<<20)
				require.NoError(b, err)
				require.NoError(b, l.Each(func([]byte) error { return nil }))
			}
		})
	}
	run("page", full, &etcdserverpb.RangeRequest{Limit: 500}, 500)
	run("page before the deletes", deleted, &etcdserverpb.RangeRequest{Limit: 500, Revision: full.Revision}, 500)
	run("last key", full, &etcdserverpb.RangeRequest{Limit: 1, SortOrder: etcdserverpb.RangeRequest_DESCEND}, 0)
	run("first key after the deletes", deleted, &etcdserverpb.RangeRequest{Limit: 1}, 0)
}
