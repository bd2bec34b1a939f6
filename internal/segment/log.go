package segment

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Bounds of segments.
const (
	DefaultBytes = 64 << 20 // size of a full segment while the log is small
	defaultFiles = 256
	mostBytes    = 1 << 30 // limit up to which that size grows with the log
)

// Options are the settings of a Log.
type Options struct {
	FS       vfs.FS
	Dir      string // must exist; other files in it are left alone
	Bytes    int64  // size of a full segment; DefaultBytes when 0. Segments of large logs are larger
	Files    int    // the approximate number of segments; 256 when 0
	ReadOnly bool

	// DeleteUnused makes Open delete the segments that a crash has left, although ReadOnly is set. That needs no free space.
	DeleteUnused bool

	// Unused, if set, is called when the last reader of a replaced segment has ended, so that a Rewrite can delete the file. It must not
	// block.
	Unused func()
	// LittleSpace, if set, reports whether the disk is nearly full. Rewrite then replaces segments with little garbage, too.
	LittleSpace func() bool
	// Shared, if set, reports whether a copy has links to the segments, or another writer needs the free space. On a nearly
	// full disk, Rewrite then writes no records.
	Shared func() bool
	// Stopping, if set, reports whether the log is about to be closed. Rewrite then stops deleting files in steps.
	Stopping func() bool
}

// Log is the records of a store. Its methods may be called from any goroutine. Records are appended in the order of their revisions.
type Log struct {
	o Options

	mu struct {
		sync.RWMutex
		now      *set      // the current segments; empty after Close
		tail     []Record  // appended and not in a file yet; never changed in place
		late     []Dropped // dropped records that are in the tail, or may be in the segment that Adopt is writing
		adopting bool
	}
	pending  atomic.Int64  // bytes of the tail
	attempts atomic.Int64  // calls of ReadAtOnce that read a file now
	waits    atomic.Uint64 // see Waits
	counted  atomic.Bool
	total    struct { // since New
		appended, flushed atomic.Uint64 // records
		bytes             atomic.Int64  // of the appended records
	}

	writing struct {
		sync.Mutex
		active *writer // nil: the next flush begins a segment
		file   *file   // the read side of active
		number uint64  // the highest segment number so far
		err    error   // the first write error, or errClosed
	}
	waste     waste
	rewriting sync.Mutex // held while segments are replaced, and while a copy needs all of them
}

// New returns a log without records. Open adds the records on disk.
func New(o Options) *Log {
	if o.Bytes == 0 {
		o.Bytes = DefaultBytes
	}
	if o.Files == 0 {
		o.Files = defaultFiles
	}
	l := &Log{o: o}
	l.waste.unused = o.Unused
	l.mu.now = newSet(nil)
	return l
}

// Append adds records in memory. Their revisions must be greater than those of all earlier records. The log keeps the
// values, which must not change.
func (l *Log) Append(records []Record) {
	var bytes int64
	for i := range records {
		bytes += recordBytes + int64(len(records[i].Value))
	}
	l.mu.Lock()
	l.mu.tail = append(l.mu.tail, records...)
	l.mu.Unlock()
	l.pending.Add(bytes)
	l.total.bytes.Add(bytes)
	l.total.appended.Add(uint64(len(records)))
}

// Appended returns how many records were appended since New.
func (l *Log) Appended() uint64 { return l.total.appended.Load() }

// Flushed returns how many of the appended records are durable.
func (l *Log) Flushed() uint64 { return l.total.flushed.Load() }

// Pending returns the bytes of the records that are not in a file yet.
func (l *Log) Pending() int64 { return l.pending.Load() }

// Bytes returns the size of the segments on disk, without their indexes and footers.
func (l *Log) Bytes() (n int64) {
	l.mu.RLock()
	parts := l.mu.now.parts // without hold, because the last drop of a set closes files
	l.mu.RUnlock()
	for i := range parts {
		n += parts[i].end
	}
	return n
}

// full returns the size at which a segment is sealed. The size grows with the log, up to mostBytes, so that the number
// of files stays near Options.Files.
func (l *Log) full(parts []part) int64 {
	var bytes int64
	for i := range parts {
		bytes += parts[i].end
	}
	return min(max(l.o.Bytes, 2*bytes/int64(l.o.Files)), max(l.o.Bytes, mostBytes))
}

func (l *Log) hold() *set {
	l.mu.RLock()
	defer l.mu.RUnlock()
	l.mu.now.users.Add(1)
	return l.mu.now
}

// Flush makes all records appended so far durable.
func (l *Log) Flush() error {
	w := &l.writing
	w.Lock()
	defer w.Unlock()
	if w.err != nil {
		return w.err
	}
	if err := l.flush(); err != nil {
		w.err = fmt.Errorf("segment: %w", err)
	}
	return w.err
}

// flush writes the tail. If a segment is full, it begins another one. All records of a main revision are in the same segment.
func (l *Log) flush() error {
	l.mu.RLock()
	tail, parts := l.mu.tail, slices.Clone(l.mu.now.parts)
	l.mu.RUnlock()
	if len(tail) == 0 {
		return nil
	}
	w := &l.writing
	var bytes int64
	full := l.full(parts)
	for i := range tail {
		r := &tail[i]
		if w.active != nil && (w.active.at >= full || !w.active.room(r)) && r.Revision.Main > w.active.last.Main {
			parts = l.extend(parts)
			if err := l.seal(); err != nil {
				return err
			}
		}
		if w.active == nil {
			if err := l.begin(r.Revision.Main); err != nil {
				return err
			}
		}
		if err := w.active.add(r); err != nil {
			return err
		}
		n := recordBytes + int64(len(r.Value))
		w.file.live.Add(n)
		bytes += n
	}
	if err := w.active.sync(); err != nil {
		return err
	}
	l.publish(l.extend(parts), len(tail), 0)
	l.pending.Add(-bytes)
	l.total.flushed.Add(uint64(len(tail)))
	return nil
}

// extend returns the parts with the active segment as it is now.
func (l *Log) extend(parts []part) []part {
	w := &l.writing
	now := part{file: w.file, entries: slices.Clip(w.active.entries), end: w.active.at, last: w.active.last}
	if n := len(parts); n > 0 && parts[n-1].file == w.file {
		parts[n-1] = now
		return parts
	}
	if n := len(parts); n > 0 && (parts[n-1].to == 0 || parts[n-1].to > now.from) {
		parts[n-1].to = now.from // a crash may have left invalid records there
	}
	return append(parts, now)
}

// roomyTail is the largest number of records for which a new tail has room.
const roomyTail = 1 << 16

// publish replaces the set, and removes as many records from the beginning of the tail as were written. replaced is 1 if segments were
// replaced or removed.
func (l *Log) publish(parts []part, written, replaced int) {
	next := newSet(parts)
	l.mu.Lock()
	last := l.mu.now
	next.replaced = last.replaced + replaced
	l.mu.now = next
	if written > 0 {
		// The next tail will probably be as long as this one.
		rest := l.mu.tail[written:]
		l.mu.tail = append(make([]Record, 0, max(len(rest), min(len(l.mu.tail), roomyTail))), rest...)
		l.dropLate()
	}
	l.mu.Unlock()
	_ = last.drop() // the files were only read, so an error does no harm
}

func segmentName(number uint64) string { return fmt.Sprintf("%016d%s", number, Suffix) }

func (l *Log) path(name string) string { return l.o.FS.PathJoin(l.o.Dir, name) }

// begin makes a segment. The file is renamed to its final name when its header is durable.
func (l *Log) begin(from int64) error {
	w := &l.writing
	number := w.number + 1
	path, unfinished := l.path(segmentName(number)), l.path(segmentName(number)+unfinishedSuffix)
	active, err := create(l.o.FS, unfinished, from, 0)
	if err != nil {
		return err
	}
	if err := active.sync(); err != nil {
		return errors.Join(err, active.file.Close())
	}
	f, err := l.finish(unfinished, path, number, from)
	if err != nil {
		return errors.Join(err, active.file.Close())
	}
	w.active, w.file, w.number = active, f, number
	return nil
}

// finish renames a segment to its final name, durably, and opens it.
func (l *Log) finish(unfinished, path string, number uint64, from int64) (*file, error) {
	if err := l.o.FS.Rename(unfinished, path); err != nil {
		return nil, err
	}
	if err := l.syncDir(); err != nil {
		return nil, err
	}
	reads, err := l.o.FS.Open(path, vfs.RandomReadsOption)
	if err != nil {
		return nil, err
	}
	return &file{fs: l.o.FS, path: path, number: number, from: from, reads: reads, waste: &l.waste}, nil
}

func (l *Log) syncDir() error {
	d, err := l.o.FS.OpenDir(l.o.Dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// seal ends the active segment.
func (l *Log) seal() error {
	w := &l.writing
	if w.active == nil {
		return nil
	}
	err := w.active.seal()
	w.active, w.file = nil, nil
	return err
}

// Seal ends the newest segment, so that a Rewrite can replace it, too.
func (l *Log) Seal() error {
	l.writing.Lock()
	defer l.writing.Unlock()
	return l.sealNewest()
}

// sealNewest is Seal for a caller that holds writing.
func (l *Log) sealNewest() error {
	w := &l.writing
	if w.err == nil {
		if err := l.seal(); err != nil {
			w.err = fmt.Errorf("segment: %w", err)
		}
	}
	return w.err
}

// Link copies all segments into another directory, durably, with hard links if the file system supports them. It calls keep first. The copy
// has all records that were durable and needed while keep ran.
func (l *Log) Link(dir string, keep func() error) error {
	l.rewriting.Lock()
	defer l.rewriting.Unlock()
	if err := keep(); err != nil {
		return err
	}
	l.writing.Lock()
	err := l.sealNewest()
	s := l.hold() // before a flush begins another segment
	l.writing.Unlock()
	defer s.drop()
	if err != nil {
		return err
	}
	for i := range s.parts {
		p := &s.parts[i]
		if err := vfs.LinkOrCopy(l.o.FS, p.path, l.o.FS.PathJoin(dir, l.o.FS.PathBase(p.path))); err != nil {
			return fmt.Errorf("segment: copy %s: %w", p.path, err)
		}
	}
	d, err := l.o.FS.OpenDir(dir)
	if err != nil {
		return fmt.Errorf("segment: copy to %s: %w", dir, err)
	}
	return errors.Join(d.Sync(), d.Close())
}

// Close closes the files. If sealed is set, it seals the newest segment and deletes the replaced ones; otherwise they stay,
// as after a crash. It does not flush. No other method may be called after it. Existing Readers remain usable.
func (l *Log) Close(sealed bool) error {
	w := &l.writing
	w.Lock()
	defer w.Unlock()
	var err error
	if w.active != nil {
		if sealed && w.err == nil {
			err = l.seal()
		} else {
			err = w.active.file.Close()
		}
		w.active = nil
	}
	if w.err == nil {
		w.err = errClosed
	}
	l.mu.Lock()
	last := l.mu.now
	l.mu.now, l.mu.tail = newSet(nil), nil
	l.mu.Unlock()
	if err = errors.Join(err, last.drop()); !sealed {
		return err
	}
	return errors.Join(err, l.clean(nil))
}

var errClosed = errors.New("segment: the log is closed")
