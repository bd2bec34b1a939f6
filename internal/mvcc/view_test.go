package mvcc

import (
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

func TestRevisions_AreCheckedAtBothEndsOfTheHistory(t *testing.T) {
	s, u := withKeys(t, 1)
	for range 2 { // revisions 3 and 4
		u.Put(numbered(0), nil, 0)
		u.End()
	}
	require.NoError(t, u.Compact(3))
	v := commit(t, s, u)
	for revision, want := range map[int64]error{0: nil, 2: errs.Compacted, 3: nil, 4: nil, 5: errs.FutureRev} {
		_, err := v.Range(everything(revision))
		require.ErrorIs(t, err, want, "revision %d", revision)
		require.ErrorIs(t, v.CheckRange(everything(revision)), want, "revision %d", revision)
	}
	for _, c := range u.Changes() {
		record, err := v.Previous(&c, nil)
		require.NoError(t, err)
		require.Equal(t, c.Revision.Main == 4, record != nil, "a compacted record is hidden before it is swept")
	}
	require.ErrorIs(t, u.Compact(3), errs.Compacted)
	require.ErrorIs(t, u.Compact(5), errs.FutureRev)
}

// The bounds are inclusive. They apply to a single key, too, and do not change the count.
func TestRange_FiltersByRevisions(t *testing.T) {
	s, u := withKeys(t, 0)
	for _, key := range []string{"other", "k", "other", "k"} { // k is created at 3 and modified at 5
		u.Put([]byte(key), nil, 0)
		u.End()
	}
	v := commit(t, s, u)
	for r, want := range map[*etcdserverpb.RangeRequest]int{
		{MinCreateRevision: 3}: 1, {MinCreateRevision: 4}: 0,
		{MaxCreateRevision: 3}: 1, {MaxCreateRevision: 2}: 0,
		{MinModRevision: 5}: 1, {MinModRevision: 6}: 0,
		{MaxModRevision: 5}: 1, {MaxModRevision: 4}: 0,
	} {
		for _, end := range []string{"", "l"} {
			r.Key, r.RangeEnd = []byte("k"), []byte(end)
			got := must(v.Range(r))
			require.Len(t, got.KVs, want, "%v", r)
			require.EqualValues(t, 1, got.Count, "%v", r)
		}
	}
}

// A reader may have got its view before a compaction. After the sweep, it must get an error instead of a partial result.
func TestView_FailsAfterASweepHasPassedIt(t *testing.T) {
	s, u := withKeys(t, 1)
	old := u.Publish()
	u.Put(numbered(0), nil, 0)
	require.NoError(t, u.Compact(u.End()))
	commit(t, s, u)
	sweepAll(t, s, u)
	var scratch Scratch
	for revision, want := range map[int64]error{0: ErrStale, 2: errs.Compacted} {
		_, _, err := old.RangeCached(&etcdserverpb.RangeRequest{Key: numbered(0), Revision: revision}, &scratch)
		require.ErrorIs(t, err, want)
	}
	_, err := old.Changes(2, 10, 1000, allKeys, ignoreChange)
	require.ErrorIs(t, err, errs.Compacted)
}

func TestCount_OfAPageBelongsToItsRevision(t *testing.T) {
	s, u := withKeys(t, 10)
	deleteKeys(t, u, 8, 10) // revision 3
	deleteKeys(t, u, 5, 8)
	u.epochs.floor = u.Revision()
	v := commit(t, s, u)
	require.Equal(t, 10, v.countPage(newSpan(numbered(0), []byte{0}), 2))
	require.Equal(t, 7, v.countPage(newSpan(numbered(1), []byte{0}), 3))
}
