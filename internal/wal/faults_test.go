package wal

import (
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// The disk fails at any call: in an append, a new segment, a reset, a release, or the next start. The log is opened again, with or without
// a power cut, and has all synced batches.
func TestLog_FaultsOfTheDisk(t *testing.T) {
	for seed := range uint64(*walks / 5) {
		w := &walker{t: t, rng: rand.New(rand.NewPCG(seed, 2)), fs: disk.New(), states: []model{{}}}
		var err error
		w.log, err = Create(testOptions(w.fs), Position{}, nil)
		require.NoError(t, err)
		for range *walkSteps {
			if w.rng.IntN(10) == 0 {
				w.failNext()
			}
			if err, final := w.faulty(); final || err != nil && (w.log.failed != nil || w.rng.IntN(2) == 0) {
				w.again()
			} else if err != nil {
				w.fs.Inject(nil) // the log goes on
			}
		}
	}
}

// failNext makes one of the next calls of the disk fail, and sometimes all after it.
func (w *walker) failNext() {
	left, forever := w.rng.IntN(8), w.rng.IntN(2) == 0
	w.fs.Inject(func(op disk.Op, _ string) error {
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

// faulty makes a call that may fail, and records the states that it may have left. If final is true, the caller ends after the error.
func (w *walker) faulty() (err error, final bool) {
	switch n := w.rng.IntN(100); {
	case n < 60:
		b := w.batch()
		err := w.log.Append(b)
		if err == nil || w.log.failed != nil {
			w.may(b)
		}
		return err, false
	case n < 80:
		err := w.log.Sync()
		if err == nil {
			w.synced()
		}
		return err, false
	case n < 88:
		index := w.rng.Uint64N(w.now().last().Index + 1)
		w.released = max(w.released, index)
		return w.log.Release(index), false
	case n < 94:
		return w.log.Prepare(), false
	}
	m := w.now()
	start := Position{m.hard.commit + w.rng.Uint64N(20), m.hard.term}
	after := model{prev: start, hard: hardState{m.hard.term, m.hard.vote, start.Index}}
	if err = w.log.Reset(start); err == nil {
		w.states = []model{after}
	} else {
		w.states = append(w.states, after)
	}
	return err, err != nil
}

// again opens the log after a fault. Sometimes the first attempts meet faults, too.
func (w *walker) again() {
	for {
		w.fs.Inject(nil)
		fs := w.fs.KillImage()
		if w.rng.IntN(2) == 0 {
			fs = w.fs.CrashImage(disk.Random(w.rng.Uint64()))
		}
		w.fs = fs
		if w.rng.IntN(3) > 0 {
			break
		}
		w.failNext()
		if l, _, err := Open(testOptions(w.fs)); err == nil {
			_ = l.Close()
		}
	}
	w.goOn(w.fs)
}
