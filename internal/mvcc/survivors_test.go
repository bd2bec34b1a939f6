package mvcc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/segment"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// A member that has restarted reads all records. A different hash would raise the alarm CORRUPT.
func TestSurvivors_GiveTheHashOfTheStore(t *testing.T) {
	// With gaps between the revisions, steps end between two records.
	for _, c := range []struct{ marker, gap int64 }{{0, 0}, {9, 0}, {3 * hashWindow, hashWindow}, {20 * hashWindow, 3 * hashWindow}} {
		marker := c.marker
		r := rand.New(rand.NewPCG(1, uint64(marker)))
		s := open(t, disk.New())
		defer s.Close()
		u, err := Load(s, 1, 1)
		require.NoError(t, err)
		write := func(revisions int) {
			for range revisions {
				u.revision += r.Int64N(c.gap + 1)
				for i := range 1 + r.IntN(3) {
					if key := fmt.Sprint(i, r.IntN(30)); r.IntN(4) > 0 || !deleteKey(t, u, key) {
						u.Put([]byte(key), make([]byte, r.IntN(markBytes/2)), 0)
					}
				}
				u.End()
			}
		}
		write(60)
		require.NoError(t, u.Compact(u.Revision()))
		u.keyspace.marker = marker
		commit(t, s, u)
		sweepAll(t, s, u)
		reused := 0
		for round := range 3 * scrubEvery {
			write(4 + r.IntN(8))
			// A compaction may leave newer revisions. The third one of a batch gets no hash.
			for later := r.Int64N(7) / 5 * (1 + r.Int64N(2)); later >= 0; later-- {
				require.NoError(t, u.Compact(max(u.compacted+1, u.Revision()-later-r.Int64N(4))))
			}
			view := commit(t, s, u)
			want := map[*hashing]Hash{}
			for _, c := range u.garbage.compactions {
				if c.hashed {
					want[c.hashing], err = view.Hash(c.revision)
					require.NoError(t, err)
				}
			}
			if r.IntN(2) == 0 {
				hashBeside(u, func() { write(1) })
				commit(t, s, u)
			}
			sweepAll(t, s, u)
			for h, read := range want {
				require.Equal(t, read, h.result(), "marker %d, round %d", marker, round)
				reused += min(len(h.losses.unchanged()), 1)
			}
		}
		require.Greater(t, reused, 2*scrubEvery)
	}
}

// hashBeside computes the hash of the next compaction on another goroutine, while work runs.
func hashBeside(u *Update, work func()) {
	step := u.DetachHash()
	beside(2, func(i int) {
		if i == 0 {
			work()
			return
		}
		for step() {
		}
	})
}

// quietKeys is a keyspace in which one key is updated between two compactions.
type quietKeys struct {
	fs    *disk.FS
	store *store.Store
	keys  *Update
}

// newQuietKeys writes n keys, each as large as a stretch. The next compaction finds survivors.
func newQuietKeys(t *testing.T, n int) *quietKeys {
	q := &quietKeys{fs: disk.New()}
	q.store = open(t, q.fs)
	t.Cleanup(func() { _ = q.store.Close() })
	var err error
	q.keys, err = Load(q.store, 1, 1)
	require.NoError(t, err)
	for i := range n {
		q.keys.Put(fmt.Append(nil, i), make([]byte, markBytes), 0)
		q.keys.End()
	}
	for range 2 {
		require.NoError(t, q.compactAfter(t, "new"))
	}
	return q
}

// compactAfter updates a key, compacts, and returns the error of the sweep.
func (q *quietKeys) compactAfter(t *testing.T, key string) (err error) {
	q.keys.Put([]byte(key), nil, 0)
	require.NoError(t, q.keys.Compact(q.keys.End()))
	commit(t, q.store, q.keys)
	require.NoError(t, q.store.Flush())
	for more := true; more && err == nil; {
		b := q.store.NewBatch()
		if more, err = q.keys.Sweep(b, hashRecords); err == nil {
			err = b.Commit()
		}
		b.Discard()
	}
	return err
}

func TestSurvivors_AreReadOnlyAroundChanges(t *testing.T) {
	q := newQuietKeys(t, 200)
	var reads atomic.Int64
	q.fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpRead && strings.HasSuffix(path, segment.Suffix) {
			reads.Add(1)
		}
		return nil
	})
	require.NoError(t, q.compactAfter(t, "100"))
	require.Positive(t, reads.Load())
	require.LessOrEqual(t, reads.Load(), int64(4), "all records would take over 25 reads")
}

func TestSurvivors_AreScrubbed(t *testing.T) {
	q := newQuietKeys(t, 20)
	names, err := q.fs.List("store")
	require.NoError(t, err)
	name := names[slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, segment.Suffix) })]
	require.NoError(t, q.fs.Flip("store/"+name, 10*markBytes, 1))
	for i := 0; i < scrubEvery && err == nil; i++ {
		err = q.compactAfter(t, "new")
	}
	require.ErrorContains(t, err, name+" is damaged")
}
