package mvcc

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// owed is a listing that is read later, and its expected result.
type owed struct {
	listing *Listing
	want    Result
	release func()
}

func (o *owed) check(t *testing.T, seed uint64) {
	t.Helper()
	require.NoError(t, o.listing.Measure())
	got, size := Result{Count: o.listing.Count, More: o.listing.More}, 0
	require.NoError(t, o.listing.Each(func(record []byte) error {
		got.KVs = append(got.KVs, record)
		size += fieldSize(len(record))
		return nil
	}))
	require.Equal(t, fmt.Sprintf("%q", o.want.KVs), fmt.Sprintf("%q", got.KVs), "seed %d", seed)
	require.Equal(t, o.want.Count, got.Count, "seed %d", seed)
	require.Equal(t, o.want.More, got.More, "seed %d", seed)
	require.Equal(t, size, o.listing.Size, "seed %d", seed)
	var want, written message
	for _, record := range got.KVs {
		want = protowire.AppendBytes(protowire.AppendTag(want, 2, protowire.BytesType), record)
	}
	require.NoError(t, o.listing.WriteFields(2, &written))
	require.Equal(t, fmt.Sprintf("%q", want), fmt.Sprintf("%q", written), "seed %d", seed)
	o.release()
}

// message is an Output in memory.
type message []byte

func (*message) Buffer(n int) ([]byte, error) { return make([]byte, 0, n), nil }

func (m *message) Send(b []byte) error {
	*m = append(*m, b...)
	return nil
}

// request returns a random range request.
func request(r *rand.Rand, revision int64) *etcdserverpb.RangeRequest {
	q := &etcdserverpb.RangeRequest{Key: fmt.Appendf(nil, "k%d", r.IntN(20)), Limit: int64(r.IntN(6)), KeysOnly: r.IntN(5) == 0, CountOnly: r.IntN(8) == 0}
	switch r.IntN(4) {
	case 0:
		q.RangeEnd = []byte{0}
	case 1, 2:
		q.RangeEnd = []byte("k9")
	}
	if r.IntN(3) == 0 {
		q.Revision = revision
	}
	if r.IntN(3) == 0 {
		q.SortOrder = etcdserverpb.RangeRequest_SortOrder(r.IntN(3))
		q.SortTarget = etcdserverpb.RangeRequest_SortTarget(r.IntN(5))
	}
	if r.IntN(4) == 0 {
		q.MinModRevision = max(0, revision-int64(r.IntN(10)))
	}
	return q
}

// An entry may have a large result that is read later. The result is that of the entry's
// place in the log, even if keys were written, compacted and swept meanwhile.
func TestUpdate_LaterReadsSeeTheStateOfTheirEntry(t *testing.T) {
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 11))
		s := open(t, disk.New())
		u, err := Load(s, 1, 1<<12)
		require.NoError(t, err)
		var waiting []*owed
		for range 200 {
			var made []*owed
			for range 1 + r.IntN(4) { // entries
				oldest := max(u.compacted, 1, u.revision-int64(r.IntN(20)))
				for range r.IntN(8) { // operations
					made = append(made, operate(t, r, u, oldest)...)
				}
				u.End()
				if r.IntN(8) == 0 && u.revision > u.compacted {
					require.NoError(t, u.Compact(u.revision-r.Int64N(u.revision-u.compacted)))
				}
			}
			commit(t, s, u)
			for _, o := range made {
				o.release = Hold([]*Listing{o.listing})
			}
			waiting = append(waiting, made...)
			sweepAll(t, s, u)
			for len(waiting) > 0 && r.IntN(5) != 0 {
				i := r.IntN(len(waiting))
				waiting[i].check(t, seed)
				waiting = append(waiting[:i], waiting[i+1:]...)
			}
		}
		for _, o := range waiting {
			o.check(t, seed)
		}
		sweepAll(t, s, u)
		commit(t, s, u)
		require.False(t, u.SweepDue(), "seed %d: the sweep waits without a reader", seed)
		require.NoError(t, s.Close())
	}
}

// An earlier operation has raised the revision of the entry. A compaction at that revision must not sweep the previous records.
func TestHold_KeepsTheRecordsThatItsEntryReplaces(t *testing.T) {
	s, u := withKeys(t, 1)
	u.SkipHashes()
	u.Put([]byte("other"), nil, 0)
	_, records, err := u.DeleteRange(numbered(0), nil, &Room{})
	require.NoError(t, err)
	require.NoError(t, u.Compact(u.End()))
	commit(t, s, u)
	release := Hold([]*Listing{records.Later})
	sweepAll(t, s, u)
	require.Zero(t, u.Swept().Records)
	release()
	sweepAll(t, s, u)
	require.EqualValues(t, 1, u.Swept().Records)
}

// sink is an Output that counts its bytes.
type sink int

func (*sink) Buffer(n int) ([]byte, error) { return make([]byte, 0, n), nil }

func (s *sink) Send(b []byte) error {
	*s += sink(len(b))
	return nil
}

// The sweep removes the first key from the old state. The next key would take its place in a page of the same size.
func TestHold_ListingFailsAfterItsRelease(t *testing.T) {
	s, u := withKeys(t, 3)
	u.SkipHashes()
	page, err := u.Read(&etcdserverpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: 1}, &Room{})
	require.NoError(t, err)
	u.End()
	commit(t, s, u)
	release := Hold([]*Listing{page.Later})
	require.NoError(t, page.Later.Measure())
	u.Put(numbered(0), nil, 0)
	require.NoError(t, u.Compact(u.End()))
	commit(t, s, u)
	release()
	sweepAll(t, s, u)

	var sent sink
	require.ErrorIs(t, page.Later.WriteFields(2, &sent), errs.Timeout)
	require.Zero(t, sent)
	require.ErrorIs(t, page.Later.Each(func([]byte) error { return nil }), errs.Timeout)
}

// operate runs one random operation. There is no room for its result, so that it is read
// later.
func operate(t *testing.T, r *rand.Rand, u *Update, oldest int64) (made []*owed) {
	t.Helper()
	key, end := fmt.Appendf(nil, "k%d", r.IntN(20)), fmt.Appendf(nil, "k%d", r.IntN(20))
	now := u.Now()
	switch r.IntN(4) {
	case 0:
		want, err := now.Range(&etcdserverpb.RangeRequest{Key: key})
		require.NoError(t, err)
		record, later, err := u.Before(key, &Room{})
		require.NoError(t, err)
		require.Nil(t, record)
		if later != nil {
			made = append(made, &owed{listing: later, want: want})
		} else {
			require.Empty(t, want.KVs)
		}
		u.Put(key, fmt.Append(nil, r.Uint64()), r.Int64N(2))
	case 1:
		want, err := now.Range(&etcdserverpb.RangeRequest{Key: key, RangeEnd: end})
		require.NoError(t, err)
		n, records, err := u.DeleteRange(key, end, &Room{})
		require.NoError(t, err)
		require.Equal(t, want.Count, n)
		require.Empty(t, records.KVs)
		if records.Later != nil {
			made = append(made, &owed{listing: records.Later, want: want})
		}
	default:
		q := request(r, oldest)
		want, err := now.Range(q)
		require.NoError(t, err)
		got, err := u.Read(q, &Room{})
		require.NoError(t, err)
		if got.Later != nil {
			made = append(made, &owed{listing: got.Later, want: want})
		} else {
			require.Equal(t, want, got)
		}
	}
	return made
}

func sweepAll(t *testing.T, s *store.Store, u *Update) {
	t.Helper()
	for more := true; more; {
		b := s.NewBatch()
		var err error
		more, err = u.Sweep(b, 50)
		require.NoError(t, err)
		require.NoError(t, b.Commit())
	}
}

// Records are read at once while they fit into the Room. A large record leaves the room to
// later ones.
func TestRoom_SkipsLargeRecords(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	for i := range 100 {
		u.Put(fmt.Appendf(nil, "small%02d", i), make([]byte, 100), 0)
	}
	u.Put([]byte("large"), make([]byte, maxAppliedBytes), 0)
	u.End()
	commit(t, s, u)
	room := NewRoom()
	read := func(key, end string) Result {
		res, err := u.Read(&etcdserverpb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)}, &room)
		require.NoError(t, err)
		return res
	}
	require.NotNil(t, read("large", "").Later)
	require.Len(t, read("small", "t").KVs, 100)
	require.NotNil(t, read("a", "t").Later)
	for range 4 {
		require.Len(t, read("small", "t").KVs, 100)
	}
	require.NotNil(t, read("small", "t").Later, "the room is limited")
	require.Equal(t, Result{Count: 101}, must(u.Read(&etcdserverpb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z"), CountOnly: true}, &Room{})), "a count needs no room")
}

func must(r Result, err error) Result {
	if err != nil {
		panic(err)
	}
	return r
}

func TestHeld_CountsAtTheRevisionOfTheRequest(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	u.Put([]byte("k"), make([]byte, 10_000), 0)
	before := u.End()
	deleteKey(t, u, "k")
	u.End()
	v := commit(t, s, u)
	q := &etcdserverpb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z"), SortTarget: etcdserverpb.RangeRequest_VALUE}
	require.Zero(t, v.Held(q))
	q.Revision = before
	require.Greater(t, v.Held(q), int64(10_000))
}

// AnswerBytes is never below the size of the answer. Without a limit it is exact, except for requests for keys only.
func TestAnswerBytes_BoundsTheAnswer(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1<<20)
	require.NoError(t, err)
	rng := rand.New(rand.NewPCG(1, 2))
	key := func() []byte { return fmt.Appendf(nil, "k%02d", rng.IntN(40)) }
	for range 200 {
		if rng.IntN(5) > 0 {
			u.Put(key(), make([]byte, rng.IntN(2000)), 0)
		} else {
			_, _, err := u.DeleteRange(key(), nil, nil)
			require.NoError(t, err)
		}
		u.End()
	}
	v := commit(t, s, u)
	sometimes := func(n int64) int64 { return rng.Int64N(n) * rng.Int64N(2) }
	for range 3000 {
		q := &etcdserverpb.RangeRequest{
			Key: key(), RangeEnd: [][]byte{nil, {0}, key()}[rng.IntN(3)], Revision: sometimes(v.Revision), Limit: sometimes(8),
			SortOrder: etcdserverpb.RangeRequest_SortOrder(sometimes(3)), SortTarget: etcdserverpb.RangeRequest_SortTarget(sometimes(5)),
			MinModRevision: sometimes(v.Revision), KeysOnly: rng.IntN(4) == 0,
		}
		res, err := v.Range(q)
		require.NoError(t, err)
		size, bound := int64(len(bytes.Join(res.KVs, nil))), v.AnswerBytes(q, math.MaxInt64)
		require.GreaterOrEqual(t, bound, size, "%v", q)
		if q.Limit > 0 {
			require.LessOrEqual(t, bound, q.Limit*2100, "%v", q)
		} else if !q.KeysOnly {
			require.Equal(t, size, bound, "%v", q)
		}
	}
}
