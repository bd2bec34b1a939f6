package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/segment"
)

// recordsFirst is the file system of the engine. Before it syncs a table, it makes the records of the table's entries durable, because they
// may be in memory only.
type recordsFirst struct {
	vfs.FS
	store *Store
}

// Create implements vfs.FS.
func (f recordsFirst) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, tableSuffix) {
		return file, err
	}
	return tableFile{file, f.store}, nil
}

// Lock implements vfs.FS.
func (f recordsFirst) Lock(name string) (io.Closer, error) {
	lock, err := f.FS.Lock(name)
	if errors.Is(err, syscall.EAGAIN) {
		return nil, fmt.Errorf("another process has locked %s, or a hard link to it: %w", name, err)
	}
	if err != nil {
		return nil, err
	}
	f.store.lock = &engineLock{sync.OnceValue(lock.Close)}
	return f.store.lock, nil
}

// engineLock is the engine's lock of its directory. Open closes it if the engine is blocked for ever.
type engineLock struct{ release func() error }

// Close implements io.Closer. Further calls return the same result.
func (l *engineLock) Close() error { return l.release() }

// deletions lets Open stop the deletions of an engine that cannot be closed. They would disturb the next engine in the directory.
type deletions struct {
	mu      sync.RWMutex // held for reading during each deletion
	stopped bool
}

// stop waits for running deletions, and has later ones skipped.
func (d *deletions) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopped = true
}

// Remove implements vfs.FS. After deletions.stop it leaves the file to the next engine.
func (f recordsFirst) Remove(name string) error {
	d := &f.store.deletions
	d.mu.RLock()
	defer d.mu.RUnlock()
	if d.stopped {
		return nil
	}
	return f.FS.Remove(name)
}

// OpenDir implements vfs.FS.
func (f recordsFirst) OpenDir(name string) (vfs.File, error) {
	dir, err := f.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return directory{dir, f.store}, nil
}

// directory is a directory that the engine syncs. A failed sync marks the store as dead and never returns: if it
// returned the error, the engine would panic.
type directory struct {
	vfs.File
	store *Store
}

// Sync implements vfs.File.
func (d directory) Sync() error {
	if err := d.File.Sync(); err != nil {
		d.store.fatal(err)
	}
	return nil
}

// Unwrap implements vfs.FS.
func (f recordsFirst) Unwrap() vfs.FS { return f.FS }

// tableFile is a table that the engine writes.
type tableFile struct {
	vfs.File
	store *Store
}

// Write implements vfs.File. The engine has no other hook between the steps of its flushes and compactions.
func (t tableFile) Write(p []byte) (int, error) {
	t.store.limitCPU()
	return t.File.Write(p)
}

// Sync implements vfs.File.
func (t tableFile) Sync() error { return errors.Join(t.store.flushRecords(), t.File.Sync()) }

// SyncData implements vfs.File.
func (t tableFile) SyncData() error { return errors.Join(t.store.flushRecords(), t.File.SyncData()) }

// flushRecords makes durable the records that the running flush needs. A compaction needs none.
func (s *Store) flushRecords() error {
	if s.records.Flushed() >= s.needed.Load() {
		return nil
	}
	return s.records.Flush()
}

// openRecords opens the segments, and begins to move records of format 2 into them.
func (s *Store) openRecords() error {
	c := s.cursor([]byte{recordPrefix}, []byte{recordEnd}, false)
	first, last, old, err := c.ends()
	if err := errors.Join(err, c.Close()); err != nil {
		return err
	}
	s.inEngine.Store(old || s.opts.InEngine)
	err = s.records.Open(func(before int64) (Revision, bool, error) {
		newest, ok, err := s.lastEntry(appendEntryKey(nil, Revision{Main: before}, false))
		if ok && old && newest.Compare(first) >= 0 && newest.Compare(last) <= 0 { // the record is still in the engine (format 2)
			return s.lastEntry(appendEntryKey(nil, first, false))
		}
		return newest, ok, err
	})
	if err != nil {
		return err
	}
	if !s.opts.ReadOnly && !s.opts.InEngine && !s.opts.DisableAutomaticCompactions {
		s.tidying.start(s)
	}
	return nil
}

// append adds the records of a batch that is about to be committed. It waits for a flush if too many are in memory.
func (s *Store) append(records []segment.Record) error {
	if len(records) == 0 {
		return nil
	}
	if s.records.Pending() > int64(memTableStop*s.opts.MemTableBytes) {
		s.stall.stalled.Store(true)
		err := s.Flush()
		s.stall.stalled.Store(false)
		if err != nil {
			return err
		}
	}
	s.records.Append(records)
	return nil
}

// drop counts the records that a batch has deleted as garbage.
func (s *Store) drop(records []segment.Dropped) {
	s.records.Drop(records)
	s.tidying.due.Store(true)
}

// Reclaim makes the store free the space of deleted records, in the background. A compaction of the key history
// deletes records in many batches. Call Reclaim after the last batch, so that each segment is replaced once. Call it
// also while Options.LittleSpace reports true, and once afterwards, because rewrites may have been held back.
func (s *Store) Reclaim() {
	if little := s.littleSpace(); s.tidying.due.Swap(little) || little {
		s.tidying.wake()
	}
}

// RetryReclaim repeats the work of Reclaim if a new segment could not be written. Call it regularly.
func (s *Store) RetryReclaim() {
	if s.tidying.failed.Swap(false) {
		s.tidying.wake()
	}
}

func (s *Store) littleSpace() bool { return s.opts.LittleSpace != nil && s.opts.LittleSpace() }

// Counter counts records that are needed, so that the store finds the files with garbage. One goroutine uses it.
type Counter = segment.Counter

// NewCounter returns a counter. After Open, the caller must count all records, with one or more
// counters, and then call Counted.
func (s *Store) NewCounter() *Counter { return s.records.NewCounter() }

// CheckCounts may be called before Counted. If a segment lacks some of the counted records, it returns an error that names the file.
// It checks nothing while records of format 2 are in the engine.
func (s *Store) CheckCounts() error {
	if s.inEngine.Load() {
		return nil
	}
	return s.records.CheckCounts()
}

// Counted must be called when all records are counted.
func (s *Store) Counted() {
	s.records.Counted()
	s.tidying.counted.Store(true)
	s.tidying.wake()
}

// neededRecords calls fn for each record with from ≤ main < to that is still needed. A record is needed until its deletion is durable,
// because a crash may undo the deletion.
func (s *Store) neededRecords(from, to int64, fn func(Revision) error) error {
	s.committing.Lock() // a running commit may have records in the segments but no entries in the engine yet
	c := s.Entries(Revision{Main: from}, Revision{Main: to})
	s.committing.Unlock()
	if err := s.Flush(); err != nil {
		return errors.Join(err, c.Close())
	}
	for c.Next() {
		if s.tidying.stopping() {
			return errors.Join(errStopped, c.Close())
		}
		s.limitCPU()
		if err := fn(c.Revision()); err != nil {
			return errors.Join(err, c.Close())
		}
	}
	return c.Close()
}

// tidy frees the space of deleted records, and moves records of format 2 into segments.
func (s *Store) tidy() error {
	rest := s.opts.Pace()
	var gap segment.Gap
	unmoved := s.adoptAll(context.Background(), s.checkSpaceForMove, rest)
	if errors.Is(unmoved, segment.ErrNotReplaced) { // the garbage in segments may hold the room that the move needs
		c := s.cursor([]byte{recordPrefix}, []byte{recordEnd}, false)
		first, last, _, err := c.ends()
		if err = errors.Join(err, c.Close()); err != nil {
			return err
		}
		gap = segment.Gap{From: first.Main, To: last.Main + 1}
	} else if unmoved != nil {
		return unmoved
	}
	for {
		more, err := s.records.Rewrite(gap, s.neededRecords, rest)
		if err != nil {
			return s.reader.cause(err)
		}
		if !more || s.alive() != nil {
			return unmoved
		}
	}
}

// checkRewrite returns err, the error of a rewrite of segments. It ends the store, unless the rewrite was stopped or has
// changed nothing. After a failed rename, deletion or sync of the directory, the files on disk are not known.
func (s *Store) checkRewrite(err error) error {
	if err != nil && s.alive() == nil && !errors.Is(err, errStopped) && !errors.Is(err, segment.ErrNotReplaced) {
		s.damage(err)
	}
	return err
}

// defragmentRecords rewrites each segment that has garbage.
func (s *Store) defragmentRecords(ctx context.Context, room func(bytes int64) error) error {
	if err := s.Flush(); err != nil { // the newest records are only in memory
		return err
	}
	var refused error // the error of room
	err := errors.Join(s.adoptAll(ctx, ctx.Err, nil), s.records.Seal())
	needed := func(from, to int64, fn func(Revision) error) error {
		return s.neededRecords(from, to, func(r Revision) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return fn(r)
		})
	}
	if err == nil {
		err = s.records.RewriteAll(needed, func(bytes int64) error {
			if room != nil {
				refused = room(bytes)
			}
			return refused
		})
	}
	if err == nil || refused != nil || errors.Is(err, ctx.Err()) {
		return err
	}
	return s.checkRewrite(s.reader.cause(err))
}
