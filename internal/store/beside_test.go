package store

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/segment"
	"etcd.alt/test/sim/disk"
)

// Batches, deletions, flushes, rewrites, copies and readers run beside each other, in a store whose oldest records still move from format 2.
// Each cursor, each copy, and what each power cut leaves, has the records of one moment.
func TestStore_AllWorkBesideEachOther(t *testing.T) {
	t.Run("slow commits", func(t *testing.T) { workBeside(t, 5*time.Millisecond, 100*time.Microsecond) })
	t.Run("slow syncs", func(t *testing.T) { workBeside(t, 0, time.Millisecond) })
}

// workBeside works for a second. commits is the pause of each eighth commit between its records and their entries. syncs is the pause of each
// sync of a segment.
func workBeside(t *testing.T, commits, syncs time.Duration) {
	fs := disk.New()
	o := Options{FS: fs, Dir: testDir, MemTableBytes: 1 << 20, SegmentBytes: 8 << 10, InEngine: true}
	s, err := Open(o)
	require.NoError(t, err)
	h := newHistory(s, 7, 200)
	kept := make([]int64, 100)
	for i := range kept {
		require.NoError(t, h.commit())
		kept[i] = int64(len(h.puts))
	}
	require.NoError(t, s.Close())
	var slow atomic.Bool
	o.InEngine = false
	o.FS = errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && strings.Contains(op.Path, segment.Suffix) {
			time.Sleep(syncs)
		}
		return nil
	}))
	o.AroundCommit = func(commit func() error) error {
		if slow.Swap(false) {
			time.Sleep(commits)
		}
		return commit()
	}
	s, err = Open(o)
	require.NoError(t, err)
	h.s, h.durable = s, uint64(len(h.puts))
	s.records.Counted() // not those of s: it would begin its own rewrites, each right after the last

	end := time.Now().Add(time.Second)
	var workers sync.WaitGroup
	failed := make(chan error, 4)
	work := func(pause time.Duration, step func() error) {
		workers.Go(func() {
			for time.Now().Before(end) {
				if err := step(); err != nil {
					failed <- err
					return
				}
				time.Sleep(pause)
			}
		})
	}
	work(2*time.Millisecond, func() error { // writes a record that stays for long, and others that the next batch deletes
		at := h.rng.IntN(len(kept))
		deleted := []int64{kept[at]}
		kept[at] = int64(len(h.puts) + 1)
		slow.Store(true)
		err := h.commit(deleted...)
		for deleted = nil; len(h.puts)%8 != 0; deleted = []int64{int64(len(h.puts))} {
			err = errors.Join(err, h.commit(deleted...))
		}
		return errors.Join(err, h.commit(deleted...))
	})
	work(0, h.flush)
	work(3*syncs, func() error { // the next flush writes records by then
		err := s.adoptAll(t.Context(), t.Context().Err, nil)
		if err == nil {
			_, err = s.records.Rewrite(segment.Gap{}, s.neededRecords, nil)
		}
		if commits > 0 {
			err = errors.Join(err, s.records.Seal())
		}
		return err
	})
	work(time.Millisecond, func() error { return h.compare(s.Records(Revision{}, Revision{})) })
	copies := 0
	for ; time.Now().Before(end) && len(failed) == 0; copies++ {
		time.Sleep(150 * time.Millisecond) // rewrites wait for a copy
		dir := fmt.Sprintf("/member/copy-%d", copies)
		require.NoError(t, s.Checkpoint(dir))
		require.NoError(t, Verify(t.Context(), fs, dir, nil))
		copied, err := Open(Options{FS: fs, Dir: dir, ReadOnly: true})
		require.NoError(t, err)
		require.NoError(t, h.compare(copied.Records(Revision{}, Revision{})))
		require.NoError(t, copied.Close())
		require.NoError(t, fs.RemoveAll(dir))
		h.look(t, fs, disk.Random(uint64(copies)), "a copy")
	}
	workers.Wait()
	close(failed)
	for err := range failed {
		require.NoError(t, err)
	}
	require.NoError(t, s.Close())
	h.look(t, fs, disk.LoseAll{}, "the end")
	t.Logf("%d batches, %d flushes, %d copies", len(h.puts), s.Flushes(), copies)
}

// compare returns an error if a cursor does not have the records of one moment. The newest record names the moment.
func (h *history) compare(c *Records) error {
	var got []string
	var newest int64
	for c.Next() {
		value, err := c.Value()
		if err != nil {
			return errors.Join(err, c.Close())
		}
		newest = c.Revision().Main
		got = append(got, fmt.Sprintf("%v=%s", c.Revision(), value))
	}
	if err := c.Close(); err != nil {
		return err
	}
	if want := h.at(uint64(newest)); !slices.Equal(got, want) {
		return fmt.Errorf("there are %d records instead of %d, or others, after batch %d", len(got), len(want), newest)
	}
	return nil
}
