package wal

import (
	"bytes"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// doubt is the end of a segment for which no successful sync is known: the bytes above the highest `synced`
// of its batches, as they were read and checked. They may be in the page cache only. If a sync has failed, in
// this process or in an earlier one, the kernel counts them as written, and the next sync succeeds without
// writing them. So they must be written again before a sync can make them durable.
type doubt struct {
	from  int64 // offset of bytes in the file
	bytes []byte
}

// begin adds the header of the segment. Even a batch written with NoSync claims that the header is
// durable. So the header stays in doubt until a batch claims a durable offset beyond it.
func (d *doubt) begin(header []byte) { d.bytes = bytes.Clone(header) }

// add adds a complete batch: its header, the durable offset in that header, and its payload
// with the padding.
func (d *doubt) add(header []byte, synced int64, payload []byte) {
	if known := min(synced-d.from, int64(len(d.bytes))); synced > segmentHeaderSize && known > 0 {
		d.bytes = d.bytes[:copy(d.bytes, d.bytes[known:])]
		d.from += known
	}
	d.bytes = append(append(d.bytes, header...), payload...)
}

// shrink releases the memory of the bytes that are no longer in doubt.
func (d *doubt) shrink() { d.bytes = bytes.Clone(d.bytes) }

// settle writes the bytes again at their offset, and syncs the file. A power cut meanwhile
// leaves the old bytes or the same ones.
func (d *doubt) settle(f vfs.File) error {
	if _, err := f.WriteAt(d.bytes, d.from); err != nil {
		return err
	}
	d.bytes = nil
	return f.Sync()
}

// settle makes the recovered segments durable, oldest first, and then syncs the directory.
// Later batches record all of it as durable.
func (l *Log) settle(scans []*scan) error {
	l.durable = l.now
	if l.opts.NoSync {
		l.synced = segmentHeaderSize
		return nil
	}
	for _, s := range scans {
		file := s.window.file
		if file == nil {
			file = l.active // l.active now owns the file of this segment
		}
		if err := s.doubt.settle(file); err != nil {
			return fmt.Errorf("wal: write the end of segment %d again: %w", s.header.id, err)
		}
	}
	if err := l.dir.Sync(); err != nil {
		return fmt.Errorf("wal: sync directory: %w", err)
	}
	l.synced = l.end
	if n := len(scans); n > 1 { // a crash may have lost the mark, and the first release wrote none
		markEnd(scans[n-2].window.file, l.header.beforeEnd, l.header.beforeSum)
	}
	return nil
}
