package mvcc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/sim/disk"
)

// A sorted range with a limit is the beginning of the same range without one. It needs memory only for the limit.
func TestList_WithALimitKeepsFewKeys(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1<<20, 1)
	require.NoError(t, err)
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		for _, k := range random.Perm(400)[:4] { // keys with equal revisions
			u.Put(fmt.Appendf(nil, "%03d", k), nil, 0)
		}
		u.End()
	}
	view := commit(t, s, u)
	for range 500 {
		r := everything(200 * random.Int64N(2))
		r.SortOrder = etcdserverpb.RangeRequest_SortOrder(random.IntN(3))
		r.SortTarget = etcdserverpb.RangeRequest_SortTarget(random.IntN(int(etcdserverpb.RangeRequest_VALUE)))
		r.MinModRevision = 1 + random.Int64N(view.Revision)
		all, err := view.Range(r)
		require.NoError(t, err)

		r.Limit = 1 + random.Int64N(20)
		want := Result{KVs: all.KVs[:min(len(all.KVs), int(r.Limit))], Count: all.Count, More: len(all.KVs) > int(r.Limit)}
		got, err := view.Range(r)
		require.NoError(t, err)
		require.Equal(t, want, got, "%v", r)

		l, err := view.List(r, 50*foundBytes)
		require.NoError(t, err)
		got = Result{KVs: [][]byte{}, Count: l.Count, More: l.More}
		require.NoError(t, l.Each(func(record []byte) error {
			got.KVs = append(got.KVs, record)
			return nil
		}))
		require.Equal(t, want, got, "%v", r)
	}
}

// A comparison of a range is often decided by its first key.
func TestEach_CopiesNoKeys(t *testing.T) {
	view, visited := viewOfKeys(t, 10_000), 0
	allocations := testing.AllocsPerRun(1, func() {
		require.NoError(t, view.Each([]byte{0}, []byte{0}, func(State) bool { visited++; return false }))
	})
	require.Equal(t, 2, visited, "AllocsPerRun has a run to warm up")
	require.Less(t, allocations, 3.0)
}

// A read of an old version walks over all newer ones. That is no work for a connection or for the raft loop.
func TestOldVersion_BehindManyIsNotReadAtOnce(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1<<20, 1)
	require.NoError(t, err)
	for range 2 * maxAppliedVisits {
		u.Put([]byte("k"), nil, 0)
		u.End()
	}
	view := commit(t, s, u)
	for revision, near := range map[int64]bool{2: false, view.Revision - 10: true} {
		one := &etcdserverpb.RangeRequest{Key: []byte("k"), Revision: revision}
		var scratch Scratch
		_, atOnce, err := view.RangeCached(one, &scratch)
		scratch.Release()
		require.NoError(t, err)
		require.Equal(t, near, atOnce)
		for _, r := range []*etcdserverpb.RangeRequest{one, everything(revision)} {
			room := NewRoom()
			require.Equal(t, near, view.Fits(r, &room), "%v", r)
		}
	}
}

// Keys that sort behind the kept ones, or equal to the last of them, cause no further sorting.
func TestCandidates_SkipsKeysBehindTheLimit(t *testing.T) {
	view := viewOfKeys(t, 1000)
	for _, target := range []etcdserverpb.RangeRequest_SortTarget{etcdserverpb.RangeRequest_MOD, etcdserverpb.RangeRequest_VERSION} {
		r := everything(0)
		r.Limit, r.SortOrder, r.SortTarget = 10, etcdserverpb.RangeRequest_ASCEND, target
		s := newSpan(r.Key, r.RangeEnd)
		require.True(t, slices.EqualFunc(view.collect(s, view.Revision)[:11], view.candidates(s, view.Revision, r),
			func(a, b found) bool { return a.key == b.key }), "%v", target)
	}
}

func TestOrder_ByValueKeepsEqualValuesInKeyOrder(t *testing.T) {
	s, u := withKeys(t, 0)
	for i := range 60 {
		u.Put(numbered(i), []byte{byte(i % 2)}, 0)
	}
	u.End()
	view, r := commit(t, s, u), everything(0)
	all, err := view.Range(r)
	require.NoError(t, err)
	var with [2][][]byte // the records with each value
	for i, record := range all.KVs {
		with[i%2] = append(with[i%2], record)
	}
	for direction, want := range map[etcdserverpb.RangeRequest_SortOrder][][]byte{
		etcdserverpb.RangeRequest_ASCEND:  slices.Concat(with[0], with[1]),
		etcdserverpb.RangeRequest_DESCEND: slices.Concat(with[1], with[0]),
	} {
		r.SortTarget, r.SortOrder = etcdserverpb.RangeRequest_VALUE, direction
		got, err := view.Range(r)
		require.NoError(t, err)
		require.Equal(t, want, got.KVs, direction)
	}
}

// BenchmarkOrder_ByValue sorts 100,000 keys with random values.
func BenchmarkOrder_ByValue(b *testing.B) {
	s, u := withKeys(b, 0)
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 100_000 {
		u.Put(numbered(i), fmt.Appendf(nil, "%016x", random.Uint64()), 0)
		u.End()
	}
	view := commit(b, s, u)
	r := everything(0)
	r.SortTarget, r.SortOrder, r.Limit = etcdserverpb.RangeRequest_VALUE, etcdserverpb.RangeRequest_ASCEND, 10
	for b.Loop() {
		l, err := view.List(r, 64<<20)
		require.NoError(b, err)
		l.Close()
	}
}
