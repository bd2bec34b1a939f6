package store

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/segment"
	"etcd.alt/test/sim/disk"
)

var faultSeeds = flag.Uint64("fault-seeds", 4, "seeds of the test of faults of the disk")

// The disk fails at any call. The store ends, and is opened again, with or without a power cut. It has the effects of a prefix of the
// batches, and of all durable ones. Its copies are complete.
func TestStore_FaultsOfTheDisk(t *testing.T) {
	for seed := range *faultSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { newLives(t, seed).live(150) })
	}
}

// lives is a store that ends and is opened again.
type lives struct {
	t      *testing.T
	rng    *rand.Rand
	fs     *disk.FS
	h      *history
	copies int
}

func newLives(t *testing.T, seed uint64) *lives {
	l := &lives{t: t, rng: rand.New(rand.NewPCG(seed, 4)), fs: disk.New(), h: newHistory(nil, seed, 300)}
	if seed%3 == 0 { // the store is of format 2
		o := l.options()
		o.InEngine = true
		s, err := Open(o)
		require.NoError(t, err)
		l.h.s = s
		for range 100 {
			require.NoError(t, l.h.commit())
		}
		require.NoError(t, s.Close())
	}
	l.start()
	return l
}

func (l *lives) options() Options {
	return Options{FS: l.fs, Dir: testDir, MemTableBytes: 1 << 20, SegmentBytes: 8 << 10}
}

// start opens the store and compares it with its history. Sometimes the first attempts meet faults.
func (l *lives) start() {
	t, h := l.t, l.h
	if l.rng.IntN(4) == 0 {
		l.fail()
		s, err := Open(l.options())
		l.fs.Inject(nil)
		image := l.image()
		if err == nil {
			_ = s.Close()
		}
		l.fs = image
	}
	s, err := Open(l.options())
	require.NoError(t, err)
	index, _ := indexes(t, s)
	require.GreaterOrEqual(t, index, h.durable)
	h.cut(index)
	h.s = s
	require.Equal(t, h.at(index), scan(t, s.Records(Revision{}, Revision{})))
	c := s.NewCounter()
	for main := range h.puts {
		if main := int64(main + 1); h.deleted[main] == 0 {
			c.Add(Revision{Main: main}, h.bytes)
		}
	}
	require.NoError(t, c.Close())
	s.Counted()
	require.NoError(t, l.copy())
}

// cut forgets the batches after an index, which a crash has taken away.
func (h *history) cut(index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.puts, h.durable = h.puts[:index], index
	for main, by := range h.deleted {
		if by > index {
			delete(h.deleted, main)
		}
	}
}

// fail makes one of the next calls of the disk fail, and sometimes all after it.
func (l *lives) fail() {
	left, forever := l.rng.IntN(40), l.rng.IntN(2) == 0
	l.fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpRead || op == disk.OpOpen {
			return nil
		}
		left--
		if left == -1 || left < 0 && forever {
			return syscall.EIO
		}
		return nil
	})
}

// image returns the disk for the next process.
func (l *lives) image() *disk.FS {
	switch l.rng.IntN(4) {
	case 0:
		return l.fs.CrashImage(disk.LoseAll{})
	case 1:
		return l.fs.CrashImage(disk.Random(l.rng.Uint64()))
	}
	return l.fs.KillImage()
}

func (l *lives) live(steps int) {
	for range steps {
		if l.rng.IntN(15) == 0 {
			l.fail()
		}
		err := l.step()
		if errors.Is(err, segment.ErrNotReplaced) {
			err = nil // there may be room later
		}
		if err == nil && l.h.s.alive() == nil && l.rng.IntN(20) > 0 {
			continue
		}
		l.fs.Inject(nil)
		durable := l.h.s.DurableIndex()
		image := l.image()
		_ = l.h.s.Close()
		l.fs = image
		l.start()
		require.GreaterOrEqual(l.t, l.h.s.DurableIndex(), durable)
	}
	l.fs.Inject(nil)
	_ = l.h.s.Close()
}

func (l *lives) step() error {
	h := l.h
	switch l.rng.IntN(12) {
	case 0:
		return h.s.tidy()
	case 1:
		return h.flush()
	case 2:
		return l.copy()
	case 3:
		if l.rng.IntN(4) == 0 {
			return h.s.defragment(l.t.Context(), 32<<10, nil)
		}
	}
	var deleted []int64
	for range l.rng.IntN(4) {
		if main := l.rng.Int64N(int64(len(h.puts) + 1)); main > 0 && h.deleted[main] == 0 && !slices.Contains(deleted, main) {
			deleted = append(deleted, main)
		}
	}
	return h.commit(deleted...)
}

// copy makes a copy of the store. It returns an error if there is none, and fails if the copy is not whole.
func (l *lives) copy() error {
	l.copies++
	dir := fmt.Sprintf("/member/copy-%d", l.copies)
	if err := l.h.s.Checkpoint(dir); err != nil {
		return err
	}
	l.fs.Inject(nil)
	require.NoError(l.t, Verify(l.t.Context(), l.fs, dir, nil))
	o := l.options()
	o.Dir, o.ReadOnly = dir, true
	copied, err := Open(o)
	require.NoError(l.t, err)
	require.NoError(l.t, l.h.compare(copied.Records(Revision{}, Revision{})))
	require.NoError(l.t, copied.Close())
	return l.fs.RemoveAll(dir)
}

// The last cursor over replaced tables needs the engine's lock to close. The engine may fail while the cursor waits for it.
func TestCursor_ClosesWhenTheEngineFailsMeanwhile(t *testing.T) {
	var s *Store
	var failing atomic.Bool
	locked := make(chan struct{})
	s, err := Open(Options{FS: disk.New(), Dir: testDir, DisableAutomaticCompactions: true, OnFlush: func() {
		if failing.Load() {
			close(locked)
			time.Sleep(100 * time.Millisecond) // Close begins to wait
			s.fatal(syscall.EIO)
		}
	}})
	require.NoError(t, err)
	h := newHistory(s, 1, 300)
	require.NoError(t, h.commit())
	c := s.Entries(Revision{}, Revision{})
	require.NoError(t, h.flush())
	require.NoError(t, h.commit())
	failing.Store(true)
	require.NoError(t, s.StartFlush())
	<-locked
	closed := make(chan error, 1)
	go func() { closed <- c.Close() }()
	select {
	case err := <-closed:
		require.NoError(t, err)
	case <-time.After(10 * time.Second):
		t.Fatal("the cursor still waits for the lock")
	}
}

// heldSource is an engine with reads that do not end before release is closed.
type heldSource struct {
	pebble.Reader
	entered, release chan struct{}
}

func (h heldSource) Get(key []byte) ([]byte, io.Closer, error) {
	close(h.entered)
	<-h.release
	return h.Reader.Get(key)
}

// A read of one key may wait for the engine's lock, too.
func TestGet_EndsWhenTheEngineFailsMeanwhile(t *testing.T) {
	s, err := Open(Options{FS: disk.New(), Dir: testDir, DisableAutomaticCompactions: true})
	require.NoError(t, err)
	held := heldSource{s.source, make(chan struct{}), make(chan struct{})}
	defer close(held.release)
	s.source = held
	read := make(chan error, 1)
	go func() {
		_, _, err := s.Meta(metaFormat)
		read <- err
	}()
	<-held.entered
	go s.fatal(syscall.EIO)
	select {
	case err := <-read:
		require.ErrorIs(t, err, ErrDead)
	case <-time.After(10 * time.Second):
		t.Fatal("the read still waits for the engine")
	}
}
