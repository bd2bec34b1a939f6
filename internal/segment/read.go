package segment

import (
	"errors"
	"iter"
	"sort"
	"sync"
)

// ErrNotFound is returned for a revision without a record.
var ErrNotFound = errors.New("segment: no record at this revision")

// ErrRequested is returned by Request for a record that the disk is reading.
var ErrRequested = errors.New("segment: the record is requested from the disk")

// Bounds of the bytes that a Reader reads ahead, when it is asked for neighbouring records.
const (
	firstAhead = 16 << 10
	mostAhead  = 256 << 10
	mostSpare  = 2 << 20 // a larger buffer is not kept; the record of a large request fits
)

// Wanted names a record for a read.
type Wanted struct {
	Revision Revision
	// Size is the size of the value in bytes. With it, a read skips a large record that follows in the same block. A wrong
	// size costs only time.
	Size int
}

// AnySize stands for an unknown Size. A read then takes the whole block.
const AnySize = maxValue

// Reader reads the records that were in the log when it was made. It belongs to one goroutine. The files are kept until Close.
type Reader struct {
	log  *Log
	set  *set
	tail []Record

	part  *part // the part that buf was read from
	begin int64 // the file offset of buf[0]
	buf   []byte
	ahead int64
	// requested means that buf is not filled: its bytes were only requested from the disk.
	requested bool
	// listing means that Request was called. The caller then requests the records that it needs by itself.
	listing bool
}

var readers = sync.Pool{New: func() any { return new(Reader) }}

// NewReader returns a reader of all records that were appended before.
func (l *Log) NewReader() *Reader {
	r := readers.Get().(*Reader)
	l.mu.RLock()
	r.log, r.set, r.tail = l, l.mu.now, l.mu.tail
	r.set.users.Add(1)
	l.mu.RUnlock()
	return r
}

// Close releases the files. The values that the reader has returned are no longer valid.
func (r *Reader) Close() error {
	err := r.set.drop()
	buf := r.buf[:0]
	if cap(buf) > mostSpare {
		buf = nil
	}
	*r = Reader{buf: buf}
	readers.Put(r)
	return err
}

// Same reports whether no segment was replaced or removed since an earlier reader of the log was made.
func (r *Reader) Same(earlier *Reader) bool { return r.set.replaced == earlier.set.replaced }

// Ends returns the path of each segment with records, and the revision of its last record. After Open, that is the last needed one.
func (r *Reader) Ends() iter.Seq2[string, Revision] {
	return func(yield func(string, Revision) bool) {
		for i := range r.set.parts {
			if p := &r.set.parts[i]; p.covers(p.last) && !yield(p.path, p.last) {
				return
			}
		}
	}
}

// mostAttempts limits the calls of ReadAtOnce that read files at the same time. If the disk hangs, each may keep a
// thread, and Go ends a process with 10,000 threads.
const mostAttempts = 16

// ReadAtOnce is ReadSized without waiting for bytes from a disk. ok is false if the record is not in memory, or cannot be read. onDisk
// means that the kernel lacks its bytes, or that too many other calls are reading.
//
// Newer kernels begin to read missing bytes, so the call may wait for room in the queue of the disk. Older ones need Prefetch.
func (r *Reader) ReadAtOnce(w Wanted) (one Record, ok, onDisk bool) {
	p := r.set.find(w.Revision)
	if p == nil {
		one, err := r.ReadSized(w) // from the tail
		return one, err == nil, false
	}
	attempts := r.log.attempts.Add(1)
	defer r.log.attempts.Add(-1)
	if attempts > mostAttempts {
		return one, false, true
	}
	begin, enough, end := p.extent(w)
	for to := enough; to > begin && to-begin <= mostAhead; to = end {
		r.ahead, r.requested = 0, false
		r.place(p, begin, to)
		if ok, onDisk := readAtOnce(p.reads, r.buf, begin); !ok {
			r.part = nil
			return one, false, onDisk
		}
		if one, err := p.search(r.buf, w.Revision); err == nil || to == end {
			return one, err == nil, false
		}
	}
	return one, false, false
}

// mostPrefetched limits the bytes of one call of Prefetch.
const mostPrefetched = 2 * scanAhead

// Prefetch makes the disk begin to read the records of ascending revisions, as far as segments have them. Neighbours share
// a request. It may wait for room in the queue of the disk. A later read reports errors.
func (r *Reader) Prefetch(list ...Wanted) {
	var open *part // its bytes from begin to end are not requested yet
	var begin, end, done int64
	flush := func() {
		if open != nil {
			open.request(begin, end)
			done += end - begin
		}
	}
	for _, w := range list {
		p := r.set.find(w.Revision)
		if p == nil || done+end-begin >= mostPrefetched {
			continue
		}
		from, to, _ := p.extent(w)
		if p != open || from > end+leastSkipped {
			flush()
			open, begin, end = p, from, to
		}
		end = max(end, to) // an earlier record of the block may be larger
	}
	flush()
}

// Waits returns how often a read has waited for the disk. Scans do not count, because they read ahead by themselves.
// It stays 0 if the kernel or the file system does not report such waits.
func (l *Log) Waits() uint64 { return l.waits.Load() }

// Read returns the record of a revision. Its value is valid until the next call. A record that is not needed any more
// may or may not be found. Errors: ErrNotFound, a DamageError.
func (r *Reader) Read(rev Revision) (Record, error) { return r.ReadSized(Wanted{rev, AnySize}) }

// ReadSized is Read for a value of a known size.
func (r *Reader) ReadSized(w Wanted) (Record, error) { return r.read(w, true) }

// Request is like ReadSized, but it may return ErrRequested instead of waiting for the disk. The caller can request more records meanwhile,
// and then calls ReadSized for each. A disk serves many requests at once in little more time than one.
func (r *Reader) Request(w Wanted) (Record, error) {
	r.listing = true
	return r.read(w, false)
}

func (r *Reader) read(w Wanted, wait bool) (Record, error) {
	rev := w.Revision
	if n := len(r.tail); n > 0 && rev.Main >= r.tail[0].Revision.Main {
		if i := sort.Search(n, func(i int) bool { return r.tail[i].Revision.Compare(rev) >= 0 }); i < n && r.tail[i].Revision == rev {
			return r.tail[i], nil
		}
		// The segments may have other records of this transaction.
		if rev.Compare(r.tail[0].Revision) > 0 {
			return Record{}, ErrNotFound
		}
	}
	p := r.set.find(rev)
	if p == nil {
		return Record{}, ErrNotFound
	}
	begin, enough, end := p.extent(w)
	if begin == end {
		return Record{}, ErrNotFound
	}
	if enough < end {
		head, err := r.load(p, begin, enough, wait)
		if err != nil {
			return Record{}, err
		}
		if one, err := p.search(head, rev); err == nil { // only the whole block can show damage or absence
			return one, nil
		}
	}
	block, err := r.load(p, begin, end, wait)
	if err != nil {
		return Record{}, err
	}
	return p.search(block, rev)
}

// leastScanned is the size from which a read of the next blocks counts as part of a scan.
const leastScanned = 64 << 10

// leastSkipped is the fewest bytes at the end of a block that a read leaves out.
const leastSkipped = 4 << 10

// extent returns the offsets of the block that would contain a record, like block. If its size is right, the record ends before enough.
// That may not hold for the larger blocks of earlier versions.
func (p *part) extent(w Wanted) (begin, enough, end int64) {
	begin, end = p.block(w.Revision)
	if enough = begin + blockBytes + recordBytes + int64(w.Size); enough+leastSkipped < end {
		return begin, enough, end
	}
	return begin, end, end
}

// search returns the record of a revision in a block.
func (p *part) search(block []byte, rev Revision) (Record, error) {
	for rest := block; len(rest) > 0; {
		one, size, err := parseRecord(rest, p.from)
		if err != nil {
			return Record{}, p.damaged(err)
		}
		if c := one.Revision.Compare(rev); c > 0 {
			break
		} else if c == 0 {
			if !intact(rest[:size]) {
				return Record{}, p.damaged(errSum)
			}
			return one, nil
		}
		rest = rest[size:]
	}
	return Record{}, p.absent(block)
}

// absent returns the error for a revision that was not found in a block: ErrNotFound if all records of the block are intact. Otherwise
// the damaged record may be the one that was searched for, and absent returns a DamageError.
func (p *part) absent(block []byte) error {
	for len(block) > 0 {
		one, size, err := parseRecord(block, p.from)
		if err == nil && !intact(block[:size]) {
			err = errSum
		}
		if err != nil {
			return p.damaged(err)
		}
		if one.Revision == p.last {
			break // the rest was left by a crash
		}
		block = block[size:]
	}
	return ErrNotFound
}

var errSum = errors.New("a record's checksum is wrong")

// load returns the bytes of a part from begin to end. It reads ahead as long as successive calls ask for
// nearby blocks in ascending order. Unless wait is set, it may return ErrRequested.
func (r *Reader) load(p *part, begin, end int64, wait bool) ([]byte, error) {
	follows := r.part != nil && r.part.file == p.file && begin >= r.begin
	switch known := r.begin + int64(len(r.buf)); {
	case !follows || begin > known+firstAhead:
		r.ahead = 0
		r.place(p, begin, end)
	case end > known:
		r.ahead = min(max(2*r.ahead, firstAhead), mostAhead)
		r.place(p, begin, end)
	case !r.requested:
		return r.buf[begin-r.begin : end-r.begin], nil
	case !wait:
		return nil, ErrRequested
	}
	err := r.fill(end-r.begin, wait)
	if r.requested = errors.Is(err, ErrRequested); err == nil {
		return r.buf[begin-r.begin : end-r.begin], nil
	}
	if !r.requested {
		r.part = nil
	}
	return nil, err
}

// place prepares the buffer for the bytes of a part from begin to end, and for those that are read ahead.
func (r *Reader) place(p *part, begin, end int64) {
	n := min(max(end-begin, r.ahead), p.end-begin)
	if int64(cap(r.buf)) < n {
		r.buf = make([]byte, n)
	}
	r.part, r.begin, r.buf = p, begin, r.buf[:n]
}

// scanAhead is how many bytes a scan requests from the disk beyond those that it waits for. With one request at a time, a scan
// gets a small share of a disk that is busy with writes. Far more would delay the syncs of the raft log.
const scanAhead = 1 << 20

// fill fills the buffer. If only the needed bytes at its beginning are in memory, it may shorten the buffer to these.
// Unless wait is set, it may return ErrRequested.
func (r *Reader) fill(needed int64, wait bool) error {
	p, n := r.part, int64(len(r.buf))
	switch ok, onDisk := readAtOnce(p.reads, r.buf, r.begin); {
	case ok:
		return nil
	case !onDisk:
	case !wait:
		p.request(r.begin, r.begin+n)
		return ErrRequested
	case r.ahead > 0 && n >= leastScanned && !r.listing:
		p.request(r.begin, min(r.begin+n+scanAhead, p.end))
	default:
		if needed < n && !r.listing { // a list has requested all these bytes
			if ok, _ := readAtOnce(p.reads, r.buf[:needed], r.begin); ok {
				r.buf = r.buf[:needed]
				return nil
			}
		}
		r.log.waits.Add(1)
	}
	return p.readAndWait(r.buf, r.begin)
}
