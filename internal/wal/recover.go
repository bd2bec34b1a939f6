package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/hardlink"
)

// Recovered is the result of Open. It belongs to the caller.
type Recovered struct {
	Prev       Position          // the entry before the first
	Entries    []*raftpb.Entry   // consecutive
	HardState  *raftpb.HardState // in force; never nil
	Installing *Installing       // an unfinished install; else nil
	Cut        *TornTail         // a torn tail that was erased; else nil
}

// TornTail describes the bytes that a crash had left after the last complete batch.
type TornTail struct {
	File   string
	Offset int64 // of the first byte erased
	Bytes  int64 // from Offset to the end of the last 8-byte word that was not zero
}

// Open recovers the log in o.Dir. Everything that it returns is durable: Open rewrites and syncs
// all bytes that are not known to be durable. It erases a torn tail.
//
// Open refuses damage with a *CorruptError, a log of another member with an *IdentityError, a
// log of a later version with a *NewerFormatError, and an empty directory with ErrNoLog. The
// caller must check that the log fits the store: the durable applied index must be in it. The
// memory use is proportional to the returned entries, and to the bytes that Open rewrites.
func Open(o Options) (*Log, *Recovered, error) {
	o = o.withDefaults()
	ids, _, err := listSegments(o.FS, o.Dir)
	if err != nil && !isNotExist(err) {
		return nil, nil, fmt.Errorf("wal: open %s: %w", o.Dir, err)
	}
	if len(ids) == 0 {
		return nil, nil, fmt.Errorf("wal: open %s: %w", o.Dir, ErrNoLog)
	}
	// Only the last segment gets new bytes.
	last := o.FS.PathJoin(o.Dir, segmentName(ids[len(ids)-1]))
	if _, err := hardlink.Unshare(o.FS, last, last+tempSuffix); err != nil {
		return nil, nil, fmt.Errorf("wal: %w", err)
	}
	l, err := newLog(o)
	if err != nil {
		return nil, nil, err
	}
	r := &recovery{log: l}
	if err := r.run(ids); err != nil {
		l.release()
		return nil, nil, err
	}
	return l, r.recovered(), nil
}

// recovery rebuilds the fields of a Log from its segments, in the order in which they were
// written.
type recovery struct {
	log        *Log
	readOnly   bool // no file is changed, and the log may belong to any member
	prev       Position
	entries    []*raftpb.Entry
	installing *Installing
	cut        *TornTail

	visit   func(*raftpb.Entry) error // if set, it gets the entries when they are committed
	visited uint64                    // the number of entries between prev and entries
}

func (r *recovery) recovered() *Recovered {
	return &Recovered{Prev: r.prev, Entries: r.entries, HardState: r.log.now.hard.message(), Installing: r.installing, Cut: r.cut}
}

// scan is a segment being read.
type scan struct {
	path   string
	header segmentHeader
	seed   uint32
	window window
	doubt  doubt

	fileBytes int64 // from the last batch header that was read
	cutOff    bool  // the file ends inside a batch, or inside the place of the next header
}

func (r *recovery) run(ids []uint64) error {
	scans, err := r.readHeaders(ids)
	if err != nil {
		return err
	}
	defer func() {
		for _, s := range scans {
			if s.window.file != nil {
				_ = s.window.file.Close()
			}
		}
	}()
	origin := 0
	for i, s := range scans {
		if s.header.origin {
			origin = i
		}
	}
	for i, s := range scans[origin:] {
		last := origin+i == len(scans)-1
		if err := r.segment(s, i == 0, last); err != nil {
			return err
		}
	}
	l := r.log
	if l.now.hard.commit > l.last.Index {
		return &CorruptError{File: scans[len(scans)-1].path, Offset: l.end,
			Reason: fmt.Sprintf("the log ends with entry %d, below Commit %d", l.last.Index, l.now.hard.commit)}
	}
	l.now.installing = r.installing != nil
	if r.readOnly {
		return nil
	}
	if err := l.settle(scans[origin:]); err != nil {
		return err
	}
	for range origin { // segments that an interrupted Reset has not deleted
		if err := l.deleteOldest(); err != nil {
			return err
		}
	}
	if err := l.removeTemporary(); err != nil {
		return fmt.Errorf("wal: remove temporary files: %w", err)
	}
	return nil
}

// readHeaders opens the segments and checks that each belongs to this log and none is missing.
func (r *recovery) readHeaders(ids []uint64) (scans []*scan, err error) {
	l := r.log
	for i, id := range ids {
		s := &scan{path: l.path(id)}
		if err := s.open(l.opts, id, r.readOnly); err != nil {
			closeAll(scans)
			return nil, err
		}
		if i == 0 && r.readOnly {
			l.opts.ClusterID, l.opts.MemberID = s.header.clusterID, s.header.memberID
		}
		if err := s.checkIdentity(l.opts); err != nil {
			closeAll(append(scans, s))
			return nil, err
		}
		scans = append(scans, s)
		if i > 0 && id != ids[i-1]+1 && !s.header.origin {
			closeAll(scans)
			return nil, &CorruptError{File: l.path(ids[i-1] + 1), Reason: "the segment is missing"}
		}
		l.segments = append(l.segments, segment{id: id, prev: s.header.prev})
	}
	return scans, nil
}

func closeAll(scans []*scan) {
	for _, s := range scans {
		_ = s.window.file.Close()
	}
}

func (s *scan) open(o Options, id uint64, readOnly bool) error {
	var file vfs.File
	var err error
	if readOnly {
		file, err = o.FS.Open(s.path)
	} else {
		file, err = o.FS.OpenReadWrite(s.path, writeCategory)
	}
	if err != nil {
		return fmt.Errorf("wal: open segment %d: %w", id, err)
	}
	if err = s.readHeader(file, id); err != nil {
		_ = file.Close()
	}
	return err
}

func (s *scan) readHeader(file vfs.File, id uint64) error {
	info, err := file.Stat()
	if err != nil {
		return fmt.Errorf("wal: open segment %d: %w", id, err)
	}
	s.window = window{file: file, size: info.Size()}
	b, err := s.window.bytes(0, min(segmentHeaderSize, info.Size()))
	if err != nil {
		return fmt.Errorf("wal: read segment %d: %w", id, err)
	}
	if s.header, s.seed, err = decodeSegmentHeader(s.path, b); err != nil {
		return err
	}
	s.doubt.begin(b)
	if s.header.id != id {
		return &CorruptError{File: s.path, Reason: fmt.Sprintf("the file holds segment %d", s.header.id)}
	}
	s.window.drop() // the log may have many segments
	return nil
}

func (s *scan) checkIdentity(o Options) error {
	if s.header.clusterID != o.ClusterID || s.header.memberID != o.MemberID {
		return &IdentityError{File: s.path, ClusterID: s.header.clusterID, MemberID: s.header.memberID,
			WantedClusterID: o.ClusterID, WantedMemberID: o.MemberID}
	}
	return nil
}

// segment reads one segment. If first is set, the log begins with this segment. If last is set, the
// segment becomes the active one.
func (r *recovery) segment(s *scan, first, last bool) error {
	l := r.log
	switch {
	case first:
		r.prev, l.last, l.now.hard = s.header.prev, s.header.prev, s.header.hard
		if s.header.origin {
			l.floor = s.header.prev.Index
		}
	case s.header.beforeEnd != l.end || s.header.beforeSum != l.sum:
		return &CorruptError{File: l.path(s.header.id - 1), Offset: l.end,
			Reason: fmt.Sprintf("the segment should end at offset %d with checksum %08x, its batches end at %d with %08x",
				s.header.beforeEnd, s.header.beforeSum, l.end, l.sum)}
	case s.header.prev != l.last || s.header.hard != l.now.hard:
		return &CorruptError{File: s.path, Reason: fmt.Sprintf("begins after entry %v with HardState %v, but the segment before ends with %v and %v",
			s.header.prev, s.header.hard, l.last, l.now.hard)}
	}
	l.header, l.seed, l.sum, l.seq, l.end = s.header, s.seed, s.seed, 0, segmentHeaderSize
	for {
		ok, err := r.batch(s)
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		if err := r.visitUpTo(l.now.hard.commit); err != nil {
			return err
		}
	}
	l.segments[slices.IndexFunc(l.segments, func(g segment) bool { return g.id == s.header.id })].size = l.end
	if !last {
		s.window.drop()
		s.doubt.shrink()
		return nil // the next segment's header records where this one ends
	}
	if err := r.checkEnd(s); err != nil {
		return err
	}
	dirty, err := s.tail(l.end)
	if err != nil {
		return err
	}
	if dirty > 0 {
		r.cut = &TornTail{File: s.path, Offset: l.end, Bytes: dirty}
	}
	if r.readOnly {
		return nil
	}
	l.active, l.filled = s.window.file, max(s.window.size, l.end)
	if s.window.size >= s.fileBytes { // otherwise it has lost only zeros, and may grow again
		l.size = fileSize{written: s.fileBytes, durable: s.fileBytes}
	}
	s.window = window{} // the file belongs to the log now
	if dirty > 0 {
		if err := writeZeros(l.active, l.end, l.end+dirty); err != nil {
			return fmt.Errorf("wal: erase the torn tail of segment %d: %w", l.header.id, err)
		}
	}
	return nil
}

// checkEnd is called for the last segment. It returns a *CorruptError if the log had more than the batches that were read: the
// file was cut short, or an end mark follows them.
func (r *recovery) checkEnd(s *scan) error {
	l := r.log
	if s.cutOff && s.window.size < s.fileBytes {
		return &CorruptError{File: s.path, Offset: l.end,
			Reason: fmt.Sprintf("the file was cut to %d bytes, and had at least %d", s.window.size, s.fileBytes)}
	}
	mark := endMark(l.sum)
	b, err := s.window.bytes(l.end, min(int64(len(mark)), s.window.size-l.end))
	if err != nil {
		return fmt.Errorf("wal: read segment %d: %w", l.header.id, err)
	}
	if bytes.Equal(b, mark) {
		return &CorruptError{File: s.path, Offset: l.end, Reason: fmt.Sprintf("the next segment, %s, is missing", segmentName(l.header.id+1))}
	}
	return nil
}

// batch reads the batch at l.end. ok is false if there is no complete batch.
func (r *recovery) batch(s *scan) (ok bool, err error) {
	l := r.log
	if s.cutOff = s.window.size-l.end < batchHeaderSize; s.cutOff {
		return false, nil
	}
	b, err := s.window.bytes(l.end, batchHeaderSize)
	if err != nil {
		return false, fmt.Errorf("wal: read segment %d: %w", l.header.id, err)
	}
	h, sum, ok := decodeBatchHeader(b, l.seed, l.header.id, l.end)
	if !ok || h.prev != l.sum || h.seq != l.seq+1 {
		return false, nil
	}
	var header [batchHeaderSize]byte
	copy(header[:], b)
	size := padded(int64(h.length))
	s.fileBytes, s.cutOff = int64(h.fileBytes), size > s.window.size-l.end-batchHeaderSize
	if size > MaxBatchBytes || s.cutOff {
		return false, nil
	}
	b, err = s.window.bytes(l.end+batchHeaderSize, size)
	if err != nil {
		return false, fmt.Errorf("wal: read segment %d: %w", l.header.id, err)
	}
	if crc32.Checksum(b, castagnoli) != h.payloadSum {
		return false, nil
	}
	if err := r.records(b[:h.length]); err != nil {
		return false, &CorruptError{File: s.path, Offset: l.end, Reason: err.Error()}
	}
	if !r.readOnly && !l.opts.NoSync { // otherwise nothing is written again
		s.doubt.add(header[:], h.synced, b)
	}
	l.sum, l.seq = sum, h.seq
	l.end += batchHeaderSize + size
	return true, nil
}

// records applies the records of a batch.
func (r *recovery) records(payload []byte) error {
	l := r.log
	for len(payload) > 0 {
		rec, rest, err := nextRecord(payload)
		if err != nil {
			return err
		}
		payload = rest
		switch rec.kind {
		case recordEntry:
			if err := r.entry(&rec.entry); err != nil {
				return err
			}
		case recordHardState:
			l.now.hard = rec.hard
		case recordInstalling:
			r.installing = rec.installing
			if rec.installing.Index == 0 {
				r.installing = nil
			}
		}
	}
	return nil
}

// entry adds an entry and discards those at its index and above.
func (r *recovery) entry(e *entryRecord) error {
	l, pos := r.log, e.Position
	switch {
	case pos.Index > l.last.Index+1:
		return fmt.Errorf("entry %d follows entry %d", pos.Index, l.last.Index)
	case pos.Index <= l.now.hard.commit:
		return fmt.Errorf("entry %d lies at or below Commit %d", pos.Index, l.now.hard.commit)
	case r.visited > 0 && pos.Index <= r.prev.Index+r.visited: // Commit has decreased
		return fmt.Errorf("entry %d replaces a committed entry", pos.Index)
	case pos.Index <= l.floor:
		return fmt.Errorf("entry %d lies at or below %d, where the log begins", pos.Index, l.floor)
	case pos.Index <= l.opts.SkipTo:
		r.prev, r.entries = pos, nil
	case pos.Index <= r.prev.Index:
		// The first remaining segment overwrites entries of a released one. All entries up to
		// r.prev were released with it, and this entry is in that range. It becomes the new r.prev,
		// because its term is known.
		r.prev, r.entries = pos, nil
	default:
		r.entries = append(r.entries[:pos.Index-r.prev.Index-r.visited-1], e.message())
	}
	l.last = pos
	return nil
}

// tail examines the bytes after the last complete batch, which ends at x. It returns how many
// bytes from x on must be erased. If the header of a later batch records that the segment was durable beyond x,
// durable data is missing, and tail returns an error. Such a header has its own checksum, so it is valid whatever
// happened to earlier batches and to its payload.
func (s *scan) tail(x int64) (dirty int64, err error) {
	for at := x; at < s.window.size; {
		b, err := s.window.bytes(at, min(windowBytes, s.window.size-at))
		if err != nil {
			return 0, fmt.Errorf("wal: read segment %d: %w", s.header.id, err)
		}
		n := len(b)
		if at+int64(n) < s.window.size {
			n -= batchHeaderSize // a header that begins there may be incomplete in b: the next round reads it
		}
		for i := 0; i < n; i += align {
			if isZero(b[i:min(i+align, len(b))]) {
				continue
			}
			dirty = min(at+int64(i)+align, s.window.size) - x
			if len(b)-i < batchHeaderSize {
				continue
			}
			if h, _, ok := decodeBatchHeader(b[i:][:batchHeaderSize], s.seed, s.header.id, at+int64(i)); ok && h.synced > x {
				return 0, &CorruptError{File: s.path, Offset: x, Reason: fmt.Sprintf(
					"no whole batch here, but the batch at offset %d was written when all up to %d was durable", h.offset, h.synced)}
			}
		}
		at += int64(n)
	}
	return dirty, nil
}

// isZero reports whether the eight bytes where a batch might begin are zero; at the end of a
// file there may be fewer.
func isZero(b []byte) bool {
	if len(b) == align {
		return binary.LittleEndian.Uint64(b) == 0
	}
	for _, c := range b {
		if c != 0 {
			return false
		}
	}
	return true
}

// window reads a file through a buffer that moves forward.
type window struct {
	file vfs.File
	size int64
	at   int64 // offset of buf
	buf  []byte
}

const windowBytes = 1 << 20

// bytes returns n bytes from off, which must be inside the file. They are valid until the next
// call.
func (w *window) bytes(off, n int64) ([]byte, error) {
	if off < w.at || off+n > w.at+int64(len(w.buf)) {
		if err := w.read(off, n); err != nil {
			return nil, err
		}
	}
	return w.buf[off-w.at:][:n], nil
}

func (w *window) read(off, n int64) error {
	n = min(max(n, windowBytes), w.size-off)
	if int64(cap(w.buf)) < n {
		w.buf = make([]byte, n)
	}
	w.at, w.buf = off, w.buf[:n]
	got, err := w.file.ReadAt(w.buf, off)
	if int64(got) == n || errors.Is(err, io.EOF) && int64(got) == n {
		return nil
	}
	w.buf = w.buf[:0]
	if err == nil {
		err = io.ErrUnexpectedEOF
	}
	return err
}

// drop releases the buffer.
func (w *window) drop() { w.at, w.buf = 0, nil }
