package archive

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"
)

const (
	// batchBytes limits the records that are appended to a file with one sync, and so the part that a crash can tear.
	// A single record may exceed it.
	batchBytes = 1 << 20
	// backlogBytes is the size above which waiting records go to a new file, with one sync for all of them. A crash cannot
	// tear a new file. The member's log syncs many megabytes at once, so small appends would not keep up with it.
	backlogBytes = 8 << 20
)

// append writes records, durably. Their indexes may have gaps where the member installed a snapshot of the
// leader.
func (w *Writer) append(records []record) error {
	for len(records) > 0 {
		n := 1
		for n < len(records) && records[n].entry.GetIndex() == records[n-1].entry.GetIndex()+1 && !steppedBack(records[n-1].at, records[n].at) {
			n++
		}
		if err := w.appendRun(records[:n]); err != nil {
			return err
		}
		records = records[n:]
	}
	w.retrying = false
	return nil
}

// appendRun appends records between which no entry is missing, and the clock was not set back.
func (w *Writer) appendRun(records []record) error {
	first := oldest(records)
	if last := first + uint64(len(records)); last <= w.next {
		return nil
	}
	if w.next == 1 {
		w.next = first // the member received its initial state from another member
	}
	if first > w.next {
		w.o.Logger.Warn("the archive has a gap; states within it cannot be restored", zap.String("dir", w.o.Dir), zap.Uint64("from-index", w.next), zap.Uint64("to-index", first-1))
		w.next, w.afterGap = first, true
		w.cover(first - 1)
		w.endSegment()
	}
	if records = records[w.next-first:]; steppedBack(w.newestAt, records[0].at) {
		w.o.Logger.Warn("the clock was set back; a restore from the archive by time may be ambiguous", zap.Time("from-time", w.newestAt), zap.Time("to-time", records[0].at))
		w.setBack, w.newestAt = w.newestAt.UTC(), records[0].at
		w.endSegment() // see nextInTime
	}
	for len(records) > 0 {
		n, err := w.write(records)
		if err != nil {
			w.endSegment() // the segment may be torn; the next one begins with these entries
			w.retrying = true
			return err
		}
		w.newest, w.newestAt = records[n-1].entry, records[n-1].at
		w.next += uint64(n)
		w.last.Store(w.next - 1)
		if records = records[n:]; w.written > w.o.SegmentBytes {
			w.endSegment()
		}
	}
	return nil
}

// write makes the first n records durable with one sync. n is at least 1.
func (w *Writer) write(records []record) (n int, err error) {
	n = fitting(records, batchBytes)
	if !w.retrying && fitting(records, backlogBytes) < len(records) {
		w.endSegment()
		n = fitting(records, segmentBytes)
	}
	if w.segment == nil {
		if w.lacksWritten() { // the next Write resumes at the end of the copy
			return 0, fmt.Errorf("%s was replaced, and lacks the last entries", w.o.Dir)
		}
		h := header{Settings: w.o.Settings, AfterGap: w.afterGap, SetBackFrom: w.setBack}
		if w.next <= w.lateTo {
			h.LateTo = w.lateTo
		}
		return n, w.beginSegment(h, records[:n])
	}
	bytes, err := w.encode(w.segment, nil, records[:n])
	if err == nil {
		err = w.segment.Sync()
	}
	if err == nil {
		w.written, w.since = w.written+bytes, w.since+int64(bytes)
	}
	return n, err
}

// fitting returns how many of the first records fit into limit bytes. The first record always counts.
func fitting(records []record, limit int) int {
	for i, r := range records {
		if limit -= r.size(); limit < 0 {
			return max(i, 1)
		}
	}
	return len(records)
}

// encode writes prefix and records to out in pieces of about batchBytes, and returns the number of bytes.
func (w *Writer) encode(out io.Writer, prefix []byte, records []record) (bytes int, err error) {
	for b := append(w.buffer[:0], prefix...); len(records) > 0; b = b[:0] {
		n := fitting(records, batchBytes)
		for _, r := range records[:n] {
			if b, err = r.append(b); err != nil {
				return 0, err
			}
		}
		if cap(b) <= 2*batchBytes { // the buffer of a larger record is not kept
			w.buffer = b
		}
		if _, err := out.Write(b); err != nil {
			return 0, err
		}
		records, bytes = records[n:], bytes+len(b)
	}
	return bytes, nil
}

// beginSegment creates a file of entries with its first records. The file gets its final name only when they
// are durable, because it may replace a file with the same entries.
func (w *Writer) beginSegment(h header, records []record) error {
	line, err := h.line()
	if err != nil {
		return err
	}
	path := w.o.FS.PathJoin(w.o.Dir, segmentName(oldest(records)))
	f, err := w.o.FS.Create(path+partSuffix, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	bytes, err := w.encode(withWriteback(f), line, records)
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = w.owner.confirm()
	}
	if err != nil {
		return errors.Join(err, f.Close(), w.o.FS.Remove(path+partSuffix))
	}
	if err = w.o.FS.Rename(path+partSuffix, path); err == nil {
		err = syncDir(w.o.FS, w.o.Dir)
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	w.segment, w.path, w.written, w.afterGap, w.setBack = f, path, bytes, false, time.Time{}
	w.since += int64(bytes - len(line))
	return nil
}

func (w *Writer) endSegment() {
	if w.segment != nil {
		_ = w.segment.Close() // all records were synced
		w.segment = nil
	}
}

// withWriteback returns a file that starts writeback after each MiB. One sync of a large file would make other writes to the disk wait.
func withWriteback(f vfs.File) vfs.File {
	return vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: 1 << 20})
}
