package wal

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
)

// Options has the directory and the identity of a log, and its settings.
type Options struct {
	FS  vfs.FS // the disk; vfs.Default when nil
	Dir string // the directory of the segments; nothing else may live there

	// SegmentBytes is the size at which a new segment begins; 64 MiB when 0. A larger batch has
	// a segment of its own.
	SegmentBytes int64

	// KeepFree is how many bytes of the file system Prepare leaves free, so that a preallocated
	// segment does not fill the disk. 0 disables the check.
	KeepFree int64

	// LittleSpace, if set, reports whether the disk is nearly full. Release then keeps no file, and Prepare
	// creates none.
	LittleSpace func() bool

	// ClusterID and MemberID are written into every segment and checked by Open.
	ClusterID, MemberID uint64

	// SkipTo is the index of the last entry that the caller of Open does not need. Open returns
	// only later entries; the skipped ones stay in the log.
	SkipTo uint64

	// Salt is mixed into the checksums of new segments. Without it, a client could store a value that looks like
	// a batch, and recovery might mistake it for one. Use a random number; it need not be stored.
	Salt uint64

	// NoSync skips every sync (--unsafe-no-fsync): a power cut may then lose anything, or leave
	// a log that is refused.
	NoSync bool

	// AroundSync, if set, runs each sync: it calls sync once and returns its error. Use it to
	// measure the time.
	AroundSync func(sync func() error) error

	// AroundWrite, if set, runs each write of a batch, as AroundSync runs each sync. bytes is
	// the size of the batch.
	AroundWrite func(bytes int, write func() error) error
}

const (
	defaultSegmentBytes = 64 << 20

	// fillStep is the unit in which a segment is filled with zeros. In a segment that was not
	// prepared, only the first sync after each step has to update the file size.
	fillStep = 1 << 20

	// blockBytes is the usual size of a block of the file system.
	blockBytes = 4 << 10

	// keepBuffer is the largest encoding buffer that is kept between two calls of Append.
	keepBuffer = 8 << 20
)

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	if o.SegmentBytes == 0 {
		o.SegmentBytes = defaultSegmentBytes
	}
	return o
}

// Log is an open raft log. Only one goroutine at a time may call it. Exceptions are Prepare and
// NeedsPrepare, which may run at the same time as another call.
type Log struct {
	opts Options
	dir  vfs.File // for syncs of the directory

	segments []segment // oldest first, the active one last
	active   vfs.File
	header   segmentHeader // of the active segment
	seed     uint32        // checksum of that header
	sum      uint32        // header sum of the last batch, else seed: what the next batch chains to
	seq      uint64        // number of the last batch in the active segment
	end      int64         // end offset of the last batch in the active segment
	synced   int64         // the active segment is durable up to here
	filled   int64         // the active segment holds zeros from end to here
	size     fileSize      // of the active segment

	last    Position // the last entry
	floor   uint64   // the entry before the origin: the log never had entries up to it
	now     standing
	durable standing // the value of now at the last sync
	written uint64   // bytes of batches since the log was opened

	buf      []byte       // the batch being encoded, reused
	writeBuf func() error // the method value l.writeHere, allocated once
	failed   error        // the first error that left the disk in an unknown state

	spare spare
}

// fileSize has lower bounds of the size of a file. A size that Open has only read does not count, because its sync may have failed.
type fileSize struct {
	written int64 // the next sync makes it durable
	durable int64
}

// standing is the state that the latest HardState and Installing records have set.
type standing struct {
	hard       hardState
	installing bool // there is an Installing record
}

// segment is a file of the log.
type segment struct {
	id   uint64
	prev Position // the last entry before the segment, from its header
	size int64    // bytes of header and batches; for the active segment, use Log.end
}

// Batch is the data of one Append. The fields are written in this order.
type Batch struct {
	Entries    []*raftpb.Entry   // consecutive; one at index i discards all ≥ i that the log holds
	HardState  *raftpb.HardState // nil: unchanged
	Installing *Installing       // nil: unchanged
}

// Exists reports whether dir holds a log: at least one segment, in whatever state. A directory
// that does not exist holds none.
func Exists(fs vfs.FS, dir string) (bool, error) {
	ids, _, err := listSegments(fs, dir)
	if isNotExist(err) {
		return false, nil
	}
	return len(ids) > 0, err
}

// Clear deletes the files of the log in dir, and no others. Use it only for a log that is not
// in use yet, because its creation was interrupted.
func Clear(fs vfs.FS, dir string) error {
	ids, temps, err := listSegments(fs, dir)
	if isNotExist(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("wal: clear %s: %w", dir, err)
	}
	names := temps
	for _, id := range ids {
		names = append(names, segmentName(id))
	}
	if err := removeFiles(fs, dir, names); err != nil {
		return fmt.Errorf("wal: clear %s: %w", dir, err)
	}
	return nil
}

// Create makes an empty log. Its first entry will follow start. hs is the HardState in force;
// nil means a zero HardState. Segment and HardState are durable when Create returns. So is the directory if Create
// makes it; otherwise the caller must have synced its parents.
// hs.Commit must not be above start.Index. Create refuses a directory that has a log, with
// ErrNotEmpty.
func Create(o Options, start Position, hs *raftpb.HardState) (*Log, error) {
	o = o.withDefaults()
	hard := plainHardState(hs)
	if hard.commit > start.Index {
		return nil, fmt.Errorf("wal: create %s: Commit %d above the last index %d", o.Dir, hard.commit, start.Index)
	}
	if exists, err := Exists(o.FS, o.Dir); err != nil {
		return nil, fmt.Errorf("wal: create %s: %w", o.Dir, err)
	} else if exists {
		return nil, fmt.Errorf("wal: create %s: %w", o.Dir, ErrNotEmpty)
	}
	if err := makeDir(o); err != nil {
		return nil, fmt.Errorf("wal: create %s: %w", o.Dir, err)
	}
	l, err := newLog(o)
	if err != nil {
		return nil, err
	}
	if err = l.removeTemporary(); err == nil {
		err = l.begin(segmentHeader{origin: true, id: 1, prev: start, hard: hard})
	}
	if err != nil {
		l.release()
		return nil, fmt.Errorf("wal: create %s: %w", o.Dir, err)
	}
	return l, nil
}

func newLog(o Options) (*Log, error) {
	dir, err := o.FS.OpenDir(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("wal: open directory %s: %w", o.Dir, err)
	}
	l := &Log{opts: o, dir: dir}
	l.writeBuf = l.writeHere
	return l, nil
}

// Append writes b as one batch with one write. It is durable after the next Sync. Append does not retain b.
//
// If the active segment is full, Append first begins the next one, which syncs. An error from making that
// segment, such as a full disk, leaves the log unchanged, and the caller may try again. An error of the write
// itself, of a sync, or of renaming the new segment is final: every later call fails.
//
// Append refuses a batch that contradicts the log, and leaves the log unchanged. The contradictions are a gap, an
// entry at or below Commit, a Commit above the last entry, or a Term or Commit that decreases. Such a batch is a
// bug of the caller.
func (l *Log) Append(b Batch) error {
	if l.failed != nil {
		return l.failed
	}
	if len(b.Entries) == 0 && b.HardState == nil && b.Installing == nil {
		return nil
	}
	last, hard, err := l.check(&b)
	if err != nil {
		return fmt.Errorf("wal: append: %w", err)
	}
	length, err := l.encode(&b)
	if err != nil {
		return fmt.Errorf("wal: append: %w", err)
	}
	if l.end > segmentHeaderSize && l.end+int64(len(l.buf)) > l.opts.SegmentBytes {
		if err := l.roll(); err != nil {
			return fmt.Errorf("wal: begin segment %d: %w", l.header.id+1, err)
		}
	}
	if err := l.write(length); err != nil {
		return err
	}
	l.last, l.now.hard = last, hard
	if b.Installing != nil {
		l.now.installing = b.Installing.Index != 0
	}
	return nil
}

// check compares the batch with the log, and returns the last entry and the HardState after it.
func (l *Log) check(b *Batch) (last Position, hard hardState, err error) {
	last, hard = l.last, l.now.hard
	for i, e := range b.Entries {
		index := e.GetIndex()
		switch {
		case i > 0 && index != last.Index+1:
			return last, hard, fmt.Errorf("entry %d follows entry %d", index, last.Index)
		case index > last.Index+1:
			return last, hard, fmt.Errorf("entry %d follows last entry %d", index, last.Index)
		case index <= l.now.hard.commit:
			return last, hard, fmt.Errorf("entry %d is not above Commit %d", index, l.now.hard.commit)
		case index <= l.floor:
			return last, hard, fmt.Errorf("entry %d is not above %d, where the log begins", index, l.floor)
		}
		last = Position{Index: index, Term: e.GetTerm()}
	}
	if b.HardState != nil {
		hard = plainHardState(b.HardState)
		if hard.term < l.now.hard.term || hard.commit < l.now.hard.commit {
			return last, hard, fmt.Errorf("HardState (term %d, commit %d) goes back from (%d, %d)",
				hard.term, hard.commit, l.now.hard.term, l.now.hard.commit)
		}
	}
	if hard.commit > last.Index {
		return last, hard, fmt.Errorf("commit %d above the last entry %d", hard.commit, last.Index)
	}
	return last, hard, nil
}

// encode encodes the batch into l.buf: room for the header, payload, padding. It returns the
// length of the payload.
func (l *Log) encode(b *Batch) (length int64, err error) {
	size := int64(batchHeaderSize + 2*recordPrefix + hardStateBytes + align)
	for _, e := range b.Entries {
		size += recordPrefix + entryPrefix + int64(len(e.Data))
	}
	if b.Installing != nil {
		size += installingBytes(b.Installing)
	}
	if size > MaxBatchBytes {
		return 0, fmt.Errorf("a batch of %d bytes, more than %d", size, MaxBatchBytes)
	}
	if cap(l.buf) > keepBuffer {
		l.buf = nil
	}
	if int64(cap(l.buf)) < size+blockBytes { // see writeHere
		l.buf = make([]byte, 0, size+size/4+blockBytes)
	}
	var blank [batchHeaderSize]byte
	buf := append(l.buf[:0], blank[:]...)
	for _, e := range b.Entries {
		buf = appendEntry(buf, e)
	}
	if b.HardState != nil {
		buf = appendHardState(buf, plainHardState(b.HardState))
	}
	if b.Installing != nil {
		buf = appendInstalling(buf, b.Installing)
	}
	length = int64(len(buf)) - batchHeaderSize
	l.buf = append(buf, blank[:padded(length)-length]...)
	return length, nil
}

// write adds the header to the batch in l.buf, and writes it after the last batch.
func (l *Log) write(length int64) error {
	size := int64(len(l.buf))
	if l.end+size > l.filled {
		if err := l.fill(l.end + size); err != nil {
			return fmt.Errorf("wal: extend segment %d: %w", l.header.id, err)
		}
	}
	h := batchHeader{
		prev:       l.sum,
		length:     uint32(length),
		segment:    l.header.id,
		seq:        l.seq + 1,
		offset:     l.end,
		synced:     l.synced,
		payloadSum: crc32.Checksum(l.buf[batchHeaderSize:], castagnoli),
		fileBytes:  uint32(min(l.size.durable, math.MaxUint32)),
	}
	sum := h.encode(l.buf, l.seed)
	if err := l.writeActive(); err != nil {
		return l.fail(fmt.Errorf("wal: write segment %d at offset %d: %w", l.header.id, l.end, err))
	}
	l.sum, l.seq = sum, h.seq
	l.end += size
	l.written += uint64(size)
	if l.end > l.opts.SegmentBytes/2 {
		l.spare.want()
	}
	return nil
}

func (l *Log) writeActive() error {
	if l.opts.AroundWrite != nil {
		return l.opts.AroundWrite(len(l.buf), l.writeBuf)
	}
	return l.writeHere()
}

// writeHere writes the buffer at the end of the last batch, and again the zeros up to the end of its last block. If the page
// cache has dropped that block, the kernel would otherwise read it from the disk first.
func (l *Log) writeHere() error {
	end := l.end + int64(len(l.buf))
	_, err := l.active.WriteAt(append(l.buf, zeros[:min(-end&(blockBytes-1), l.filled-end)]...), l.end)
	return err
}

// fill extends the zeros of the active segment up to at least the offset need. The range of the
// next batch is zeroed too, so that a full disk fails the write of zeros, which can be retried, and
// not the write of the batch.
func (l *Log) fill(need int64) error {
	upTo := max(need, min(l.opts.SegmentBytes, l.filled+fillStep))
	if err := writeZeros(l.active, l.filled, upTo); err != nil {
		return err
	}
	l.filled, l.size.written = upTo, upTo
	return nil
}

// Sync makes all appended batches durable with fdatasync, if there are new ones. After one
// error every later call on the log returns that error; Sync is never retried.
func (l *Log) Sync() error {
	if l.failed != nil {
		return l.failed
	}
	if l.synced == l.end && !l.opts.NoSync {
		return nil
	}
	if !l.opts.NoSync {
		if err := l.syncActive(); err != nil {
			return l.fail(fmt.Errorf("wal: sync segment %d: %w", l.header.id, err))
		}
		l.synced = l.end // with NoSync it does not advance: a batch must not claim that lost bytes were durable
		l.size.durable = l.size.written
	}
	l.durable = l.now
	return nil
}

func (l *Log) syncActive() error {
	if l.opts.AroundSync != nil {
		return l.opts.AroundSync(l.active.SyncData)
	}
	return l.active.SyncData()
}

// Written returns the bytes appended since the log was opened. Callers compute differences from
// it.
func (l *Log) Written() uint64 { return l.written }

// Size returns the bytes of all headers and batches, without the preallocated zeros.
func (l *Log) Size() int64 {
	size := l.end
	for _, s := range l.segments[:len(l.segments)-1] {
		size += s.size
	}
	return size
}

// Last returns the position of the last entry, or of the entry before the first if there is
// none.
func (l *Log) Last() Position { return l.last }

// Release allows the log to lose entries ≤ index, and deletes the segments that have only such entries. It keeps all
// entries above the Commit of the last synced HardState, and the active segment. From an Installing record until the
// sync of the record that ends it, nothing is deleted. The HardState is always in a remaining segment, because the
// active one begins with it. The file of one released segment is kept under a temporary name for Prepare, but only as
// long as the disk has room.
func (l *Log) Release(index uint64) error {
	if l.failed != nil {
		return l.failed
	}
	if l.opts.littleSpace() {
		l.spare.deleteRetired(l.opts)
	}
	for l.oldestEndsBy(index) {
		if err := l.retireOldest(); err != nil {
			return err
		}
	}
	return nil
}

// NeedsRelease reports whether Release would rename or delete a file. It does not wait for the disk.
func (l *Log) NeedsRelease(index uint64) bool {
	return l.failed == nil && (l.oldestEndsBy(index) || l.opts.littleSpace() && l.spare.hasRetired())
}

// oldestEndsBy reports whether the oldest segment may be released, given that entries ≤ index are not needed.
func (l *Log) oldestEndsBy(index uint64) bool {
	if l.now.installing || l.durable.installing {
		return false // the record, or the one that ends it, would be lost
	}
	return len(l.segments) > 1 && l.segments[1].prev.Index <= min(index, l.durable.hard.commit)
}

// Reset discards all entries. The log then continues after start. It is the last step of a snapshot
// install. Term and Vote stay, Commit becomes start.Index, and an Installing record ends. When
// Reset returns, all of that is durable and the old segments are deleted. start must not be below
// Commit. An error of a sync, or of renaming the new segment, is final: every later call fails.
func (l *Log) Reset(start Position) error {
	if l.failed != nil {
		return l.failed
	}
	if start.Index < l.now.hard.commit {
		return fmt.Errorf("wal: reset to %d below Commit %d", start.Index, l.now.hard.commit)
	}
	old := len(l.segments)
	hard := l.now.hard
	hard.commit = start.Index
	if err := l.begin(segmentHeader{origin: true, id: l.header.id + 1, prev: start, hard: hard}); err != nil {
		return fmt.Errorf("wal: reset: begin segment %d: %w", l.header.id+1, err)
	}
	for range old {
		if err := l.deleteOldest(); err != nil {
			return err
		}
	}
	return nil
}

// Close syncs the log. If the active segment has batches, Close seals it with an empty batch, which records
// everything before it as durable. Damage to the log of a stopped member can thus be distinguished from a torn
// tail. Close does not wait for a running Prepare. Prepare removes its file when it ends; failing that, the next
// Open does.
func (l *Log) Close() error {
	if errors.Is(l.failed, ErrClosed) {
		return nil
	}
	err := l.Sync()
	if err == nil && l.seq > 0 {
		if _, err = l.encode(&Batch{}); err == nil {
			err = l.write(0)
		}
		if err == nil {
			err = l.Sync()
		}
	}
	l.release()
	l.failed = ErrClosed
	return err
}

// release closes all open files.
func (l *Log) release() {
	if s := l.spare.close(); s != nil {
		s.discard(l.opts)
	}
	l.spare.deleteRetired(l.opts)
	if l.active != nil {
		_ = l.active.Close() // all data that matters was synced
		l.active = nil
	}
	_ = l.dir.Close()
}

// fail makes err the result of every later Append, Sync, Release and Reset.
func (l *Log) fail(err error) error {
	l.failed = err
	return err
}
