package store

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// noise returns a value that does not compress.
func noise(rng *rand.Rand, bytes int) string {
	value := make([]byte, 0, bytes)
	for len(value) < bytes {
		value = binary.LittleEndian.AppendUint64(value, rng.Uint64())
	}
	return string(value)
}

// Records are written while the engine rewrites a table, many times as many as it keeps in memory.
func TestDefragment_GivesSpaceBackWhileWritesGoOn(t *testing.T) {
	slow := &slowDisk{FS: disk.New(), hold: make(chan struct{}), entered: make(chan struct{}, 1), held: &atomic.Bool{}}
	s, err := Open(Options{FS: slow, Dir: testDir, MemTableBytes: 1 << 20, SegmentBytes: 1 << 20, DisableAutomaticCompactions: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	release := sync.OnceFunc(func() { close(slow.hold) })
	defer release() // Close waits for the defragmentation
	rng := rand.New(rand.NewPCG(1, 1))
	for main := range int64(4000) {
		put(t, s, main, noise(rng, 1000))
	}
	require.NoError(t, s.Compact())
	b := s.NewBatch()
	for main := range int64(3900) {
		b.DeleteRecord(Revision{Main: main}, false, 1000)
	}
	require.NoError(t, b.Commit())

	var asked int64
	ended := make(chan error, 1)
	go func() {
		ended <- s.Defragment(t.Context(), func(bytes int64) error {
			asked += bytes
			slow.held.Store(true)
			return nil
		})
	}()
	<-slow.entered
	slow.held.Store(false) // the tables of flushes are made
	flushes := s.Flushes()
	for main := int64(4000); s.Flushes() < flushes+6; main++ {
		put(t, s, main, noise(rng, 1000))
	}
	last, _, err := s.LastRecord()
	require.NoError(t, err)
	select {
	case err := <-ended:
		t.Fatalf("the defragmentation has ended before its table was written: %v", err)
	default:
	}
	release()
	require.NoError(t, <-ended)
	require.Greater(t, asked, int64(100*1000), "room for the needed records")
	require.Less(t, asked, int64(1000*1000), "no room for garbage")
	written := last.Main - 3900
	require.Eventually(t, func() bool { // the engine deletes files in its own time
		after, err := s.DiskBytes()
		return err == nil && after < uint64(written+500)*1100
	}, time.Minute, time.Millisecond)
	require.Len(t, scan(t, s.Records(Revision{}, Revision{})), int(written)+1)
}

func TestDefragment_TriesARefusedSegmentAfterTheTables(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	noisy(t, s, 10)
	b := s.NewBatch()
	b.DeleteRecord(Revision{Main: 1}, false, 100_000)
	require.NoError(t, b.Commit())
	tablesDone := false
	require.NoError(t, s.Defragment(t.Context(), func(bytes int64) error {
		if tablesDone = tablesDone || bytes < 100_000; !tablesDone {
			return errors.New("the disk is full")
		}
		return nil
	}))
	require.Less(t, s.records.Bytes(), int64(950_000))
}

func TestDefragment_EndsWithItsContextTheStoreOrWithoutRoom(t *testing.T) {
	for name, end := range map[string]func(s *Store, cancel func()) error{
		"context": func(_ *Store, cancel func()) error { cancel(); return context.Canceled },
		"store":   func(s *Store, _ func()) error { s.die(ErrReplaced, false); return ErrReplaced },
	} {
		t.Run(name, func(t *testing.T) {
			slow := &slowDisk{FS: disk.New(), hold: make(chan struct{}), entered: make(chan struct{}, 1), held: &atomic.Bool{}}
			s, err := Open(Options{FS: slow, Dir: testDir, DisableAutomaticCompactions: true})
			require.NoError(t, err)
			for main := range int64(3) {
				put(t, s, main, "value")
				require.NoError(t, s.Flush())
			}
			full := errors.New("the disk is full")
			require.ErrorIs(t, s.Defragment(t.Context(), func(int64) error { return full }), full)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			ended := make(chan error)
			go func() {
				ended <- s.Defragment(ctx, func(int64) error { slow.held.Store(true); return nil })
			}()
			<-slow.entered
			want := end(s, cancel)
			require.ErrorIs(t, <-ended, want)
			close(slow.hold)
			require.NoError(t, s.db.Close())
		})
	}
}

func TestDefragment_PartsCoverAllTables(t *testing.T) {
	table := func(smallest, largest string, size uint64) (t pebble.SSTableInfo) {
		t.Smallest.UserKey, t.Largest.UserKey, t.Size = []byte(smallest), []byte(largest), size
		return t
	}
	levels := [][]pebble.SSTableInfo{
		{table("a", "z", 500), table("k", "l", 1)},
		{table("c", "p", 30)},
		{table("b", "d", 60), table("e", "f", 60), table("g", "k", 90), table("m", "n", 150), table("o", "p", 10)},
	}
	end := []byte{recordEnd}
	require.Equal(t, []part{{[]byte("f"), 500 + 30 + 120}, {[]byte("n"), 1 + 240}, {end, 10}}, partsOf(levels, 100))
	require.Equal(t, []part{{end, 901}}, partsOf(levels, 1000))
	require.Equal(t, []part{{end, 0}}, partsOf(make([][]pebble.SSTableInfo, 7), 100))
}
