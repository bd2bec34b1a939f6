package archive

import (
	"cmp"
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
)

// Options has the settings of an archive.
type Options struct {
	FS vfs.FS
	// Dir is the folder of the archive. No other member may use it.
	Dir string
	// Retention is how far back states can be restored.
	Retention time.Duration
	Settings  Settings
	// Base makes a snapshot of the present state.
	Base func() (Snapshot, error)
	// BasePause is the longest time between two bases; a day if it is 0.
	BasePause time.Duration
	// SegmentBytes is the size above which a new file of entries is begun; 64 MiB if it is 0.
	SegmentBytes int
	// History identifies the last restore and repair of the state; see the function History. An archive that predates them
	// is moved aside.
	History string
	// Owner identifies this process. If its ID is "", NewWriter uses the result of NewOwner.
	Owner Owner
	// Now is the clock.
	Now    func() time.Time
	Logger *zap.Logger
}

// Snapshot is the state after an entry, as a snapshot file.
type Snapshot interface {
	// Position returns the index of that entry, and the revision.
	Position() (index uint64, revision int64)
	// Age returns the time since the state was copied. Later entries were applied meanwhile.
	Age() time.Duration
	io.WriterTo
	io.Closer
}

const (
	// maxWaiting limits the bytes of entries that wait to be written.
	maxWaiting   = 64 << 20
	segmentBytes = 64 << 20
	basePause    = 24 * time.Hour
	// baseEntries is the number of bytes of entries after which a base is made without waiting for
	// BasePause. A restore applies that many in about a minute.
	baseEntries = 4 << 30
	// baseRetry is the pause after a base that failed.
	baseRetry = time.Minute
	// entryBytes is the estimated memory use of an entry, excluding its data.
	entryBytes = 200
)

// Writer writes the archive of a member. It has no goroutines. Take, Installed, Retained, Shed and Last may be called at any
// time. AddBase may run concurrently with Write.
type Writer struct {
	o     Options
	owner ownership
	last  atomic.Uint64 // the index of the newest entry in the archive
	// lateTo is the last index of the member's log at startup; see header.LateTo. It includes the entries
	// after the applied index, because a crash may have set the state back.
	lateTo uint64
	// installed is the applied index at startup, or that of the last snapshot from another member.
	installed atomic.Uint64

	mu struct {
		sync.Mutex
		waiting []record
		bytes   int
		backlog backlog
	}

	// The goroutine that calls Write owns these fields.
	log      checksums     // of the member's log at startup; cleared by resume
	applied  uint64        // the member's applied index when log was set
	foreign  string        // the last file of an archive that belongs to another member; "" if there is none
	next     uint64        // the index of the next entry to write; 0 before resume
	newest   *raftpb.Entry // the last entry in the archive; nil if it is unknown
	newestAt time.Time     // the time of that entry
	setBack  time.Time     // header.SetBackFrom of the next file
	pruned   time.Time     // when makeRoom last pruned
	segment  vfs.File
	path     string // of the segment, also after it was closed; "" if none was begun in this folder
	buffer   []byte // reused by encode
	written  int    // bytes of the segment
	afterGap bool   // entries are missing before next
	retrying bool   // the last append failed; the next one syncs each batchBytes, so that a full disk keeps the part that fits
	since    int64  // bytes of entries since the newest base was begun
	covered  uint64 // a base at this index or a later one exists, or is wanted
	baseMade time.Time
	looked   time.Time // when Write was last called
	compared time.Time // when detached last compared the sizes

	// sinceBase is the time since the last base or the start, without jumps of the clock. If bases fail because the
	// disk is full, it lets old files be pruned.
	sinceBase atomic.Int64
	failures  atomic.Uint64 // see FailedBases
	wantBase  atomic.Bool
	baseAfter atomic.Int64 // the earliest time for the next base, in Unix nanoseconds
}

// NewWriter continues the archive of a member. log has the entries of the member's log at startup, and
// applied is the index of the last one that is in its state. Later entries must be passed to Take once
// they are applied.
func NewWriter(o Options, log []*raftpb.Entry, applied uint64) *Writer {
	o.BasePause, o.SegmentBytes = cmp.Or(o.BasePause, basePause), cmp.Or(o.SegmentBytes, segmentBytes)
	if o.Owner.ID == "" {
		o.Owner = NewOwner()
	}
	w := &Writer{o: o, owner: ownership{fs: o.FS, dir: o.Dir, self: o.Owner, now: o.Now}, log: newChecksums(log), applied: applied}
	w.owner.makeRoom = func() {
		_ = w.removeIncomplete() // the caller returns the error of its write
		w.makeRoom()
	}
	w.installed.Store(applied)
	if len(log) > 0 {
		w.lateTo = log[len(log)-1].GetIndex()
	}
	n := 0
	for n < len(log) && log[n].GetIndex() <= applied {
		n++
	}
	w.wait(log[:n], 0)
	return w
}

// size returns the bytes that entries count against maxWaiting. The entries of the log at startup do not count,
// because the member has read them into memory anyway.
func (w *Writer) size(entries ...*raftpb.Entry) (bytes int) {
	for _, e := range entries {
		if e.GetIndex() > w.lateTo {
			bytes += entryBytes + len(e.GetData())
		}
	}
	return bytes
}

func oldest(records []record) uint64 {
	if len(records) == 0 {
		return 0
	}
	return records[0].entry.GetIndex()
}

// wait queues entries, and counts bytes against maxWaiting.
func (w *Writer) wait(entries []*raftpb.Entry, bytes int) {
	now := w.o.Now()
	for _, e := range entries {
		w.mu.waiting = append(w.mu.waiting, record{now, e})
		w.mu.backlog.add(record{now, e})
	}
	w.mu.bytes += bytes
}

// Take queues applied entries for Write. It never blocks. If more than maxWaiting bytes would wait,
// it drops the waiting entries, and the archive continues with a new base.
func (w *Writer) Take(entries []*raftpb.Entry) {
	bytes := w.size(entries...)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.bytes+bytes > maxWaiting {
		w.mu.waiting, w.mu.bytes, w.mu.backlog = nil, 0, backlog{}
	}
	w.wait(entries, bytes)
}

// Installed is called when a snapshot has replaced the state. A base is then made, even if no further entry is applied.
func (w *Writer) Installed(index uint64) { w.installed.Store(index) }

// Last returns the index of the newest entry in the archive.
func (w *Writer) Last() uint64 { return w.last.Load() }

// Retained returns the index of the last entry that the member's log may delete. After a crash, the archive
// gets the later entries from that log.
func (w *Writer) Retained() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.backlog.oldest == 0 {
		return math.MaxUint64
	}
	return w.mu.backlog.oldest - 1
}

// Write appends the waiting entries to the archive, durably. After an error the unwritten entries are queued
// again, unless the queue would then exceed maxWaiting.
func (w *Writer) Write() error {
	now := w.o.Now()
	if step := now.Sub(w.looked); step > 0 && step <= baseRetry {
		w.sinceBase.Add(int64(step))
	}
	w.looked = now
	err := w.own()
	if err == nil && w.next == 0 {
		err = w.resume()
	}
	if err == nil {
		err = w.appendWaiting()
	}
	if index := max(w.installed.Load(), w.applied); err == nil && index >= w.next {
		w.cover(index)
	}
	if err != nil && w.owner.confirm() == nil {
		w.makeRoom()
	}
	return err
}

// cover requests a base after a gap that ends with the entry index, unless one exists or is wanted.
func (w *Writer) cover(index uint64) {
	if index > w.covered {
		w.covered = index
		w.wantBase.Store(true)
	}
}

func (w *Writer) appendWaiting() error {
	w.mu.Lock()
	records, bytes := w.mu.waiting, w.mu.bytes
	w.mu.waiting, w.mu.bytes = nil, 0
	w.mu.Unlock()
	err := w.append(records)
	for ; err != nil && len(records) > 0 && oldest(records) < w.next; records = records[1:] { // these were written
		bytes -= w.size(records[0].entry)
		records[0] = record{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil && w.mu.bytes+bytes <= maxWaiting {
		w.mu.waiting, w.mu.bytes = append(records, w.mu.waiting...), w.mu.bytes+bytes
	}
	w.mu.backlog = backlogOf(w.mu.waiting)
	return err
}

// makeRoom prunes the archive, at most once per baseRetry. It is called after a failed write, because the
// disk may be full.
func (w *Writer) makeRoom() {
	now := w.o.Now()
	if since := now.Sub(w.pruned); since >= 0 && since < baseRetry {
		return
	}
	w.pruned = now
	_ = w.prune(now) // the caller returns the error of the write
}

// prune deletes the files that the retention does not need at the time now.
func (w *Writer) prune(now time.Time) error {
	return prune(w.o.FS, w.o.Dir, now, w.o.Retention, time.Duration(w.sinceBase.Load()))
}

// Close closes the file of entries and releases the folder. It is called after the last Write.
func (w *Writer) Close() {
	w.endSegment()
	_ = w.owner.release() // if this fails, the next owner may have to wait, as after a crash
}

func syncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
