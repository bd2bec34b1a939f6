package segment

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// File name suffixes of segments.
const (
	Suffix           = ".seg"
	unfinishedSuffix = ".new"
)

// Open adds the segments on disk. The callback newest returns the revision of the newest needed record below a main
// revision, or false if there is none. Records after the newest needed one were left by a crash. Open ignores them, and
// the owner appends them again. If a needed record is missing, the error names its file.
func (l *Log) Open(newest func(before int64) (Revision, bool, error)) error {
	names, err := l.o.FS.List(l.o.Dir)
	if err != nil {
		return fmt.Errorf("segment: %w", err)
	}
	o := opener{log: l, newest: newest}
	err = o.open(names)
	if err == nil {
		err = o.arrange()
	}
	if err != nil {
		for i := range o.parts {
			err = errors.Join(err, o.parts[i].reads.Close())
		}
		return fmt.Errorf("segment: %w", err)
	}
	if len(o.parts) == 0 {
		l.Counted()
	}
	l.publish(o.parts, 0, 0)
	if l.o.ReadOnly && !l.o.DeleteUnused {
		l.waste.take()
	}
	if err := l.clean(nil); err != nil {
		return errors.Join(err, l.Close(false))
	}
	return nil
}

// IsUnfinished reports whether a file name belongs to a segment that a Rewrite or an Adopt has not finished. Such a file may be
// deleted while no log is open in its directory.
func IsUnfinished(name string) bool { return strings.HasSuffix(name, Suffix+unfinishedSuffix) }

// opener selects the segments that are in use.
type opener struct {
	log    *Log
	newest func(before int64) (Revision, bool, error)
	parts  []part
}

// open opens all segments.
func (o *opener) open(names []string) error {
	l := o.log
	for _, name := range names {
		if IsUnfinished(name) {
			l.waste.add(l.path(name))
			continue
		}
		digits, ok := strings.CutSuffix(name, Suffix)
		number, err := strconv.ParseUint(digits, 10, 64)
		if !ok || err != nil {
			continue
		}
		l.writing.number = max(l.writing.number, number)
		p, err := openPart(l.o.FS, l.path(name), &l.waste)
		if err != nil {
			return err
		}
		p.number = number
		o.parts = append(o.parts, p)
	}
	return nil
}

// arrange keeps the segments in use, in the order of their revisions, and seals those that a crash has left open.
func (o *opener) arrange() error {
	last, any, err := o.newest(math.MaxInt64)
	if err != nil {
		return err
	}
	order := make([]int, len(o.parts))
	for i := range order {
		order[i] = i
	}
	// A segment that replaces others has a greater number than they.
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(o.parts[b].number, o.parts[a].number) })
	var parts []part
	for _, i := range order {
		p := &o.parts[i]
		leftover := !any || p.from > last.Main
		replaced := slices.ContainsFunc(parts, func(q part) bool { return q.to != 0 && p.from >= q.from && p.from < q.to })
		if leftover || replaced {
			if err := p.reads.Close(); err != nil {
				return err
			}
			o.log.waste.add(p.path)
			continue
		}
		parts = append(parts, *p)
	}
	o.parts = parts
	slices.SortFunc(o.parts, func(a, b part) int { return cmp.Compare(a.from, b.from) })
	if missing, ok, err := o.newest(o.begin(0)); err != nil {
		return err
	} else if ok {
		return fmt.Errorf("%s is damaged: the file with the record %v is missing", o.log.o.Dir, missing)
	}
	for i := range o.parts {
		p := &o.parts[i]
		next := o.begin(i + 1)
		if i+1 < len(o.parts) && (p.to == 0 || p.to > next) {
			p.to = next
		}
		needed, ok, err := o.newest(next)
		if err != nil {
			return err
		}
		if !ok || needed.Main < p.from {
			needed = Revision{} // the whole segment is garbage
		}
		if p.to == 0 && p.index != 0 { // a crash may have left this segment open
			if err := p.checkFooter(needed); err != nil {
				return err
			}
		}
		if needed.Compare(p.last) > 0 {
			return p.damaged(fmt.Errorf("it ends at the record %v, and %v is missing: it was cut, or the next segment is lost", p.last, needed))
		}
		p.last = needed // hides later records that a crash may have left
		// The sync of the newest index may have failed. Then the index may name records that a crash has torn.
		if (p.index == 0 || next == math.MaxInt64) && !o.log.o.ReadOnly {
			if err := p.seal(); err != nil {
				return err
			}
		}
	}
	return nil
}

// begin returns the main revision at which part i begins, or the greatest possible one if there is no such part.
func (o *opener) begin(i int) int64 {
	if i < len(o.parts) {
		return o.parts[i].from
	}
	return math.MaxInt64
}

// openPart opens a segment.
func openPart(fs vfs.FS, path string, w *waste) (p part, err error) {
	reads, err := fs.Open(path, vfs.RandomReadsOption)
	if err != nil {
		return p, err
	}
	p.file = &file{fs: fs, path: path, reads: reads, waste: w}
	if err := p.recognize(); err != nil {
		return p, errors.Join(err, reads.Close())
	}
	return p, nil
}

// recognize reads the header and the footer. If the segment is not sealed, it reads all records.
func (p *part) recognize() error {
	info, err := p.reads.Stat()
	if err != nil {
		return err
	}
	size := info.Size()
	read := func(n int, offset int64) ([]byte, error) {
		b := make([]byte, n)
		return b, p.read(b, offset)
	}
	if size < headerBytes {
		return p.damaged(errHeader)
	}
	head, err := read(headerBytes, 0)
	if err != nil {
		return err
	}
	if p.from, p.to, err = parseHeader(head); err != nil {
		return p.damaged(err)
	}
	if size >= headerBytes+footerBytes {
		tail, err := read(footerBytes, size-footerBytes)
		if err != nil {
			return err
		}
		f, ok, err := parseFooter(tail, p.from, size, read)
		if err != nil {
			return err
		}
		if ok {
			p.entries, p.end, p.last = f.entries, f.index, f.last
			p.index = size - footerBytes - int64(entryBytes*len(f.entries))
			return nil
		}
	}
	_, err = p.scan(size, nil)
	return err
}

// checkFooter compares the footer with the records, and ignores it if they differ. An open segment ends with a value, or
// with a part of one, and a client can give a value the form of a footer.
//
// If the records end before the needed one, the segment is damaged. The footer then stays, because its index finds the intact records.
func (p *part) checkFooter(needed Revision) error {
	info, err := p.reads.Stat()
	if err != nil {
		return err
	}
	scanned := part{file: p.file}
	if _, err := scanned.scan(info.Size(), nil); err != nil || needed.Compare(scanned.last) > 0 {
		return err
	}
	if scanned.end != p.end || !slices.Equal(scanned.entries, p.entries) {
		p.entries, p.end, p.index = scanned.entries, scanned.end, 0
	}
	if p.index != p.end { // a footer behind the beginning of a torn record may be a part of its value
		p.last = scanned.last
	}
	return nil
}

// scanBytes is how many bytes a scan reads at once, unless a record is larger.
const scanBytes = 1 << 20

// scans has buffers of scanBytes. A copy of the log is verified with one scan of each segment.
var scans = sync.Pool{New: func() any { return new(make([]byte, 0, scanBytes)) }}

// scan reads records up to the offset size, or to the first invalid record, and builds the index. The result ended is
// the defect of that record, or nil. The callback rest, if set, is called before each read.
func (p *part) scan(size int64, rest func()) (ended, err error) {
	p.entries, p.end = nil, headerBytes
	kept := scans.Get().(*[]byte)
	defer scans.Put(kept)
	buf, begin := (*kept)[:0], int64(headerBytes) // begin is the file offset of buf[0]
	for p.end < size {
		rec, n, err := parseRecord(buf[p.end-begin:], p.from)
		if err != nil { // buf does not have the whole record
			if p.end+int64(n) > size || n == 0 && size-p.end < recordBytes {
				return errCut, nil
			}
			begin = p.end
			if want := int(min(size-begin, int64(max(n, scanBytes)))); cap(buf) < want {
				buf = make([]byte, want)
			} else {
				buf = buf[:want]
			}
			if rest != nil {
				rest()
			}
			if err := p.read(buf, begin); err != nil {
				return nil, err
			}
			continue
		}
		if !intact(buf[p.end-begin:][:n]) {
			return errSum, nil
		}
		if len(p.entries) > 0 && rec.Revision.Compare(p.last) <= 0 {
			return errors.New("its records are not in order"), nil
		}
		if k := len(p.entries); k == 0 || p.end-int64(p.entries[k-1].offset) >= blockBytes {
			p.entries = append(p.entries, entry{uint32(rec.Revision.Main - p.from), uint32(rec.Revision.Sub), uint32(p.end)})
		}
		p.last = rec.Revision
		p.end += int64(n)
	}
	return nil, nil
}

// Verify reads a segment and compares all checksums. rest, if set, is called before each read.
func Verify(fs vfs.FS, path string, rest func()) error {
	p, err := openPart(fs, path, nil)
	if err != nil {
		return err
	}
	defer p.reads.Close()
	end, last := p.end, p.last
	if p.index == 0 {
		return p.damaged(errors.New("it has no index"))
	}
	ended, err := p.scan(end, rest)
	// Invalid bytes after the footer's last record are not damage: a crash has left them.
	if err == nil && ended != nil && (len(p.entries) == 0 || p.last.Compare(last) < 0) {
		err = p.damaged(ended)
	}
	return err
}
