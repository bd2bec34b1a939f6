package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/segment"
)

// ErrDead is returned (wrapped, with the reason) by every call after the engine has failed permanently, or the store was closed or retired.
var ErrDead = errors.New("store: the engine has failed")

// ErrNewerFormat is returned (wrapped) by Open for a store that a later version of this program has written.
var ErrNewerFormat = errors.New("store: written by a later version")

// Store is an open store. Reads, batches, flushes and checkpoints may run on any goroutine. But only one goroutine may
// apply entries, because each batch overwrites Applied.
type Store struct {
	reader
	opts    Options
	db      *pebble.DB
	users   users
	tidying tidier
	stall   stallGauge
	merging *scheduler // of the engine's compactions
	// committing is held by each commit while the segments may have its records, and the engine does not have their entries yet.
	committing sync.RWMutex

	dirty    atomic.Bool           // something was committed since the last flush was started
	asked    atomic.Bool           // flushIfDue has started a flush
	needed   atomic.Uint64         // how many records the running flush needs on disk
	flushes  atomic.Uint64         // the number of flushes that have ended
	flushErr atomic.Pointer[error] // the result of the last flush

	durability  durability    // see DurableIndex
	engineBytes atomic.Uint64 // the size of the engine's files; see KnownBytes

	death struct {
		sync.Once
		signal chan struct{} // closed once err is set
		err    error
	}
	failing sync.Once   // closes reader.failed
	torn    string      // the manifest, if its end was damaged at Open
	damaged atomic.Bool // the store died from a damaged file or a failed rewrite of segments, so the engine can still be closed
	closed  atomic.Bool // closeFiles was called
	lock    *engineLock // nil until the engine has locked the directory

	deletions deletions // of the engine's files
}

// Open opens the store in o.Dir, or creates it. It checks the version of the format. The caller
// checks with Identity whether the store belongs to this member. The engine locks the directory
// against other processes. If the engine finds damage meanwhile, Open returns an error with the
// name of the file. If the engine fails to write, its files may stay open until the process ends. Its lock stays only if
// that write belongs to a compaction, or to the upgrade of format 2.
func Open(o Options) (*Store, error) {
	s := &Store{opts: o.withDefaults(), merging: newScheduler()}
	s.records = segment.New(segment.Options{
		FS: s.opts.FS, Dir: s.opts.Dir, Bytes: s.opts.SegmentBytes, Files: s.opts.MaxOpenFiles / 4,
		ReadOnly: s.opts.ReadOnly, DeleteUnused: s.opts.deleteUnused,
		Unused: s.tidying.wake, LittleSpace: s.littleSpace, Shared: s.opts.Shared, Stopping: s.tidying.stopping,
	})
	s.death.signal, s.failed = make(chan struct{}), make(chan struct{})
	s.users.idle = make(chan struct{})
	s.tidying.moving = make(chan struct{}, 1)
	opened := make(chan error, 1)
	go func() { opened <- s.open() }()
	var err error
	select {
	case err = <-opened:
		if dead := s.alive(); dead != nil && err == nil {
			err = errors.Join(dead, s.abandon())
		} else if dead != nil {
			err = dead // it names the damaged file
		}
	case <-s.failed:
		// The engine may hold its locks for ever, so that open never returns. If it returns, the store is closed.
		<-s.death.signal
		err = s.death.err
		if s.lock != nil && !s.merging.started.Load() { // without compactions, the failed write was the last one
			s.deletions.stop()
			err = Join(err, s.lock.Close())
		}
		go func() {
			if <-opened == nil {
				_ = s.closeFiles(false)
			}
		}()
	}
	if err != nil {
		return nil, fmt.Errorf("store: open %s: %w", s.opts.Dir, err)
	}
	return s, nil
}

// open opens the engine and checks the format. After an error nothing is open.
func (s *Store) open() error {
	if err := s.checkManifest(); err != nil {
		return err
	}
	if err := s.removeUnfinished(); err != nil {
		return err
	}
	s.removeReplaced()
	db, err := pebble.Open(s.opts.Dir, s.engineOptions())
	if err != nil {
		return errors.Join(s.blame(err), s.checkOptions(), s.checkMarkers(), s.explainMissingTable(err))
	}
	s.db = db
	s.reader.source, s.reader.enter, s.reader.leave, s.reader.alive, s.reader.damage = db, s.enter, s.users.leave, s.alive, s.damage
	err = s.blame(s.checkFormat())
	if err == nil {
		err = s.loadDurable()
	}
	if err == nil && !s.opts.skipRecords {
		s.merging.start()
		err = s.openRecords()
	}
	if err != nil {
		return errors.Join(err, db.Close())
	}
	s.measure()
	s.measureEngine()
	return nil
}

// Exists reports whether dir holds a store.
func Exists(fs vfs.FS, dir string) (bool, error) {
	if _, err := fs.Stat(dir); err != nil {
		if isNotExist(err) {
			return false, nil
		}
		return false, fmt.Errorf("store: look for %s: %w", dir, err)
	}
	desc, err := pebble.Peek(dir, fs)
	if err != nil {
		return false, fmt.Errorf("store: look for %s: %w", dir, err)
	}
	return desc.Exists, nil
}

// checkFormat refuses a format that this program cannot read. It durably writes the format version
// into a new store. It upgrades the version of a format 2 store, unless ReadOnly or InEngine is
// set.
func (s *Store) checkFormat() error {
	value, ok, err := s.Meta(metaFormat)
	switch {
	case err != nil:
		return err
	case ok && len(value) != 4:
		return fmt.Errorf("a format version of %d bytes", len(value))
	case ok:
		switch v := binary.BigEndian.Uint32(value); {
		case v > formatVersion:
			return fmt.Errorf("%w: format %d, this program knows up to %d", ErrNewerFormat, v, formatVersion)
		case v < formatEngine:
			return fmt.Errorf("written in format %d, before the first release; this program knows format %d", v, formatVersion)
		case v == formatEngine && !s.opts.ReadOnly && !s.opts.InEngine:
			s.merging.start() // the flush may wait for a compaction
			return s.setFormat(formatVersion)
		}
		return nil
	case s.opts.ReadOnly:
		return errors.New("no format version")
	}
	if c := s.cursor(nil, nil, false); c.Next() {
		return errors.Join(errors.New("records but no format version: not a store of ours"), c.Close())
	} else if err := c.Close(); err != nil {
		return err
	}
	if s.opts.InEngine {
		return s.setFormat(formatEngine)
	}
	return s.setFormat(formatVersion)
}

// setFormat writes the version, durably.
func (s *Store) setFormat(version uint32) error {
	b := s.NewBatch()
	b.SetMeta(metaFormat, binary.BigEndian.AppendUint32(nil, version))
	if err := b.Commit(); err != nil {
		return err
	}
	return s.Flush()
}

// committed counts the bytes of a commit, and starts a flush if one is due.
func (s *Store) committed(bytes int) error {
	s.dirty.Store(true)
	if s.stall.unsampled.Add(int64(bytes)) >= s.sampleBytes() {
		s.sample()
	}
	return s.flushIfDue()
}

// flushIfDue starts one flush when the records that are only in memory reach the size of a memtable.
func (s *Store) flushIfDue() error {
	if s.records.Pending() < int64(s.opts.MemTableBytes) {
		s.asked.Store(false)
	} else if s.asked.CompareAndSwap(false, true) {
		_, err := s.startFlush()
		return err
	}
	return nil
}

// StartFlush starts a flush of all committed batches, and does not wait for it. Options.OnFlush is
// called when the flush ends. StartFlush does nothing if there was no commit since the last flush.
// If MayStall is true, it may block like Commit. It also waits for a sample; see Options.SampleTimeout.
func (s *Store) StartFlush() error {
	if err := s.alive(); err != nil || !s.dirty.Load() {
		return err
	}
	_, err := s.startFlush()
	return err
}

func (s *Store) startFlush() (done <-chan struct{}, err error) {
	s.dirty.Store(false)
	index := s.durability.committed.Load() // after dirty, so that a commit in between is not left without a flush
	var flushed <-chan struct{}
	var failed error
	if err := s.await(func() { flushed, failed = s.db.AsyncFlush() }); err != nil {
		return nil, err
	}
	if failed != nil {
		s.dirty.Store(true)
		return nil, fmt.Errorf("store: flush: %w", failed)
	}
	s.durability.started(runningFlush{index, flushed})
	s.sample() // the flush has queued a memtable, however empty it was
	return flushed, nil
}

// Flush blocks until all batches committed so far are durable.
func (s *Store) Flush() error {
	done, err := s.startFlush()
	if err != nil {
		return err
	}
	select {
	case <-done:
		return nil
	case <-s.death.signal:
		return s.death.err
	}
}

// Dir returns the directory of the store.
func (s *Store) Dir() string { return s.opts.Dir }

// Flushes returns how many flushes have ended.
func (s *Store) Flushes() uint64 { return s.flushes.Load() }

// Checkpoint creates a store in dir, which must not exist, with all batches committed so far. It uses hard links if the
// file system supports them. The new store is durable when Checkpoint returns. To find its last entry, open it with
// ReadOnly and call Applied.
func (s *Store) Checkpoint(dir string) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.users.leave()
	defer s.tidying.wake() // each checkpoint seals a segment, and the tidier merges small ones
	return s.records.Link(dir, func() error {
		if err := s.Flush(); err != nil {
			return err
		}
		var err error
		// Retire must not end the wait, because the caller could then remove dir before the engine has created it.
		if dead := s.awaitUntil(s.failed, func() { err = s.db.Checkpoint(dir) }); dead != nil {
			return dead
		}
		if err != nil {
			return fmt.Errorf("store: checkpoint %s: %w", dir, err)
		}
		return s.alive()
	})
}

// Compact rewrites the whole store to free the space of deleted records. It is for small stores on a nearly full disk, and for tests that
// disable automatic compactions.
func (s *Store) Compact() error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.users.leave()
	if err := s.compact(context.Background(), []byte{0}, []byte{recordEnd}); err != nil {
		return fmt.Errorf("store: compact: %w", err)
	}
	sealed, tidied := s.records.Seal(), s.tidy()
	if errors.Is(tidied, errNoRoomForMove) { // the garbage is freed nevertheless
		tidied = nil
	}
	return s.checkRewrite(errors.Join(sealed, tidied))
}

// Close flushes and closes the store. All cursors must be closed first. If the store is dead, Close returns the reason,
// and closes the files only if that reason is a damaged file or a failed rewrite of segments. After a failed write of its own,
// the engine may hold its locks forever.
func (s *Store) Close() error {
	if s.alive() != nil {
		return s.closeDead()
	}
	s.tidying.stop()
	var err error
	if !s.opts.ReadOnly {
		err = s.Flush()
	}
	if s.alive() != nil {
		return s.closeDead()
	}
	var failed error
	if s.await(func() { failed = s.closeFiles(!s.opts.ReadOnly) }) != nil {
		return Join(err, s.closeDead()) // a compaction may find damage while the engine waits for its end
	}
	s.die(errors.New("closed"), false)
	return errors.Join(err, failed)
}

// closeDead is Close for a dead store.
func (s *Store) closeDead() error {
	if s.damaged.CompareAndSwap(true, false) {
		return Join(s.alive(), s.abandon())
	}
	return s.alive()
}

// errStuck is returned by abandon if the engine has failed to write, so that closing it might block
// for ever.
var errStuck = fmt.Errorf("%w to write, and cannot be closed", ErrDead)

// abandon closes a dead store, without a flush. It waits for running calls and open cursors, unless the engine fails to write.
func (s *Store) abandon() error {
	closed := make(chan error, 1)
	go func() {
		s.users.shut()
		closed <- s.closeFiles(false)
	}()
	select {
	case err := <-closed:
		return err
	case <-s.failed:
		return errStuck
	}
}

// closeFiles closes the engine and the segments. If sealed is set, it seals the newest segment. Further calls do nothing.
func (s *Store) closeFiles(sealed bool) error {
	if s.closed.Swap(true) {
		return nil
	}
	s.tidying.stop()
	s.stall.samplers.Wait()
	return errors.Join(s.db.Close(), s.records.Close(sealed))
}

// enter allows a caller to use the engine until s.users.leave, or returns the reason why not.
func (s *Store) enter() error {
	if err := s.alive(); err != nil {
		return err
	}
	if !s.users.enter() {
		return s.alive()
	}
	return nil
}

// await runs call, an engine operation that may write or wait for a flush, on a goroutine of its own. If the write or
// the flush fails, call never returns. So await stops waiting when the store dies, and returns the store's fatal error.
func (s *Store) await(call func()) error { return s.awaitUntil(s.death.signal, call) }

// awaitUntil is await, but stops waiting only when end is closed. The store must then be dead, or about to die.
func (s *Store) awaitUntil(end <-chan struct{}, call func()) error {
	returned := make(chan error, 1)
	go func() {
		err := s.enter()
		if err == nil {
			call()
			s.users.leave()
		}
		returned <- err
	}()
	select {
	case err := <-returned:
		return err
	case <-end:
		<-s.death.signal
		return s.death.err
	}
}

// alive returns the reason why the store cannot be used, or nil.
func (s *Store) alive() error {
	select {
	case <-s.death.signal:
		return s.death.err
	default:
		return nil
	}
}

// die makes every later call fail with the first reason. If tell is set, it calls Options.OnFatal.
func (s *Store) die(reason error, tell bool) {
	s.death.Do(func() {
		s.death.err = fmt.Errorf("%w: %w", ErrDead, reason)
		if tell && s.opts.OnFatal != nil {
			s.opts.OnFatal(s.death.err) // before any caller can see it
		}
		close(s.death.signal)
	})
}
