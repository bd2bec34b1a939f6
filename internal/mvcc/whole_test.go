package mvcc

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/sim/disk"
)

// Whole reuses its memory, and has the records of Range, of which some are cached.
func TestWhole_HasTheRecordsOfRange(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 20<<10)
	require.NoError(t, err)
	const keys = 6 * aloneBelow
	for _, i := range r.Perm(keys) {
		u.Put(fmt.Appendf(nil, "%03d", i), bytes.Repeat([]byte{byte(i)}, r.IntN(500)), 0)
		u.End()
	}
	view := commit(t, s, u)
	for range 100 {
		request := &etcdserverpb.RangeRequest{
			Key: fmt.Appendf(nil, "%03d", r.IntN(keys+10)), RangeEnd: []byte{0}, Limit: r.Int64N(1 << r.IntN(11)), KeysOnly: r.IntN(5) == 0,
			SortOrder: etcdserverpb.RangeRequest_SortOrder(r.IntN(3)), SortTarget: etcdserverpb.RangeRequest_SortTarget(r.IntN(5)),
		}
		l, err := view.List(request, 1<<20)
		require.NoError(t, err)
		got := [][]byte{}
		require.NoError(t, l.Whole(func(records [][]byte) {
			for _, record := range records {
				got = append(got, bytes.Clone(record))
			}
		}))
		want, err := view.Range(request)
		require.NoError(t, err)
		require.Equal(t, want.KVs, got, "%v", request)
	}
}

func TestWhole_FailsAfterASweep(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	for range 2 {
		u.Put([]byte("key"), nil, 0)
		u.End()
	}
	l, err := commit(t, s, u).List(everything(2), 1<<20)
	require.NoError(t, err)
	require.NoError(t, u.Compact(3))
	commit(t, s, u)
	b := s.NewBatch()
	_, err = u.Sweep(b, 1000)
	require.NoError(t, err)
	require.NoError(t, b.Commit())
	require.ErrorIs(t, l.Whole(func([][]byte) { t.Error("the listing has records") }), errs.Compacted)
}
