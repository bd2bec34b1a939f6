package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// history has the effects of a store's batches, by their applied index. One goroutine writes it.
type history struct {
	s       *Store
	rng     *rand.Rand
	mu      sync.Mutex
	bytes   int
	puts    []string         // the value of the record with each batch's index as revision, from 1
	deleted map[int64]uint64 // by which batch
	durable uint64           // the index up to which a flush has ended
}

// newHistory returns the history of a new store. Each record has the given number of bytes.
func newHistory(s *Store, seed uint64, bytes int) *history {
	return &history{s: s, rng: rand.New(rand.NewPCG(seed, seed)), bytes: bytes, deleted: map[int64]uint64{}}
}

func (h *history) commit(deleted ...int64) error {
	index := int64(len(h.puts) + 1)
	value := noise(h.rng, h.bytes)
	b := h.s.NewBatch()
	b.SetRecord(Revision{Main: index}, false, []byte(value), nil)
	for _, main := range deleted {
		b.DeleteRecord(Revision{Main: main}, false, h.bytes)
	}
	b.SetApplied(Applied{Index: uint64(index), Term: 1, Revision: index})
	h.mu.Lock()
	h.puts = append(h.puts, value)
	for _, main := range deleted {
		h.deleted[main] = uint64(index)
	}
	h.mu.Unlock()
	return b.Commit()
}

func (h *history) flush() error {
	a, _, err := h.s.Applied()
	if err = errors.Join(err, h.s.Flush()); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.durable = max(h.durable, a.Index)
	return nil
}

// at returns the records after a batch, as scan does.
func (h *history) at(index uint64) (records []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, value := range h.puts[:index] {
		main := int64(i + 1)
		if by, gone := h.deleted[main]; !gone || by > index {
			records = append(records, fmt.Sprintf("%v=%s", Revision{Main: main}, value))
		}
	}
	return records
}

// The power is cut before each sync, and each change of a name, during a defragmentation. Records are written meanwhile.
func TestDefragment_KeepsAllRecordsAfterPowerCuts(t *testing.T) {
	fs, changes, looked := disk.New(), make(chan string), make(chan struct{})
	var begun atomic.Bool
	s, err := Open(Options{Dir: testDir, MemTableBytes: 1 << 20, SegmentBytes: 60 << 10, DisableAutomaticCompactions: true,
		FS: errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			// No cut is needed before a write: its bytes are lost or kept at the next sync.
			if begun.Load() && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpFileWrite {
				changes <- fmt.Sprintf("%v %s", op.Kind, op.Path)
				<-looked
			}
			return nil
		}))})
	require.NoError(t, err)
	h := newHistory(s, 2, 1000)
	for range 5 { // as many tables of records, in the last level
		first := len(h.puts) + 1
		for range 60 {
			require.NoError(t, h.commit())
		}
		require.NoError(t, h.flush())
		from, to := appendRecordKey(nil, Revision{Main: int64(first)}, false), appendRecordKey(nil, Revision{Main: int64(len(h.puts))}, false)
		require.NoError(t, s.db.Compact(t.Context(), from, to, false))
	}
	for main := int64(1); main <= 300; main += 2 {
		require.NoError(t, h.commit(main))
	}

	parts, ended := 0, make(chan error)
	begun.Store(true)
	go func() {
		err := s.defragment(t.Context(), 100<<10, func(int64) error {
			parts++
			return errors.Join(h.commit(int64(2*parts)), h.flush(), h.commit())
		})
		ended <- errors.Join(err, s.Close()) // the old tables are deleted now at the latest
	}()
	cuts := 0
	for {
		select {
		case change := <-changes:
			for _, how := range []disk.Crash{disk.LoseAll{}, disk.KeepAll{}, disk.KeepBytes{}, disk.Random(uint64(cuts))} {
				cuts++
				h.look(t, fs, how, change)
			}
			looked <- struct{}{}
		case err := <-ended:
			require.NoError(t, err)
			require.GreaterOrEqual(t, parts, 3)
			require.Greater(t, cuts, 100)
			t.Logf("%d power cuts in a defragmentation of %d parts", cuts, parts)
			return
		}
	}
}

// look opens the store that a power cut leaves before a change of the disk.
func (h *history) look(t *testing.T, fs *disk.FS, how disk.Crash, change string) {
	t.Helper()
	h.mu.Lock()
	durable := h.durable
	h.mu.Unlock()
	s := open(t, fs.CrashImage(how))
	index, _ := indexes(t, s)
	require.GreaterOrEqual(t, index, durable, "%T before %s", how, change)
	require.Equal(t, h.at(index), scan(t, s.Records(Revision{}, Revision{})), "%T before %s", how, change)
	require.NoError(t, s.Close())
}

// The space of a record is given back when no crash can bring its entry back.
func TestTidy_KeepsWhatACrashBringsBack(t *testing.T) {
	fs := disk.New()
	o := Options{FS: fs, Dir: testDir, SegmentBytes: 50 << 10, DisableAutomaticCompactions: true}
	s, err := Open(o)
	require.NoError(t, err)
	h := newHistory(s, 3, 1000)
	for range 200 {
		require.NoError(t, h.commit())
	}
	require.NoError(t, h.flush())
	before := s.records.Bytes()
	for main := int64(1); main < 190; main++ {
		require.NoError(t, h.commit(main))
	}
	require.NoError(t, s.tidy())
	h.look(t, fs, disk.LoseAll{}, "the end")
	require.Less(t, s.records.Bytes(), 2*before)
	require.NoError(t, s.Close())
}
