package segment

import (
	"errors"
	"io"
	"sort"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// file is an open segment. It is closed when the last set that has it is dropped.
type file struct {
	fs     vfs.FS
	path   string
	number uint64
	from   int64 // the lower bound of the records' main revisions
	index  int64 // the offset of the index that Open has found; 0 if there was none

	reads  vfs.File
	sets   atomic.Int64 // the number of sets with the file
	live   atomic.Int64 // bytes of the records that are still needed
	atOpen atomic.Int64 // bytes of the needed records that Counters have found after Open
	gone   atomic.Bool  // the file was replaced, and is deleted once no set has it
	waste  *waste
}

// close closes the file, and queues it for deletion if it was replaced.
func (f *file) close() error {
	if f.gone.Load() {
		f.waste.inUse.Add(-1)
		f.waste.add(f.path)
	}
	return f.reads.Close()
}

// part is a file in a set: its records with revisions from ≤ main < to, as far as they were written when the set was made.
type part struct {
	*file
	to      int64 // 0: no bound
	entries []entry
	end     int64    // the end of the records
	last    Revision // zero if Open has found no needed record
}

// covers reports whether r is in the part's range of revisions.
func (p *part) covers(r Revision) bool {
	return r.Main >= p.from && (p.to == 0 || r.Main < p.to) && r.Compare(p.last) <= 0
}

// block returns the offsets of the block that would contain r, or 0, 0 if r precedes the first block.
func (p *part) block(r Revision) (begin, end int64) {
	if r.Main < p.from {
		return 0, 0
	}
	next := above(p.entries, uint32(r.Main-p.from), uint32(r.Sub))
	if next == 0 {
		return 0, 0
	}
	end = p.end
	if next < len(p.entries) {
		end = int64(p.entries[next].offset)
	}
	return int64(p.entries[next-1].offset), end
}

// above returns the index of the first entry with a higher revision, or len(entries). Most steps of a binary search would
// miss the processor's caches. So the search begins where the entry is if the revisions are evenly spaced, and widens.
func above(entries []entry, main, sub uint32) int {
	higher := func(i int) bool { return entries[i].main > main || entries[i].main == main && entries[i].sub > sub }
	n := len(entries)
	if n == 0 || !higher(n-1) {
		return n
	}
	lo := int(uint64(main) * uint64(n-1) / (uint64(entries[n-1].main) + 1))
	hi := lo
	for step := 1; lo > 0 && higher(lo); step *= 4 {
		lo, hi = max(lo-step, 0), lo
	}
	for step := 1; !higher(hi); step *= 4 {
		lo, hi = hi, min(hi+step, n-1)
	}
	return lo + sort.Search(hi-lo, func(i int) bool { return higher(lo + i) })
}

// read fills b with the bytes at an offset.
func (p *part) read(b []byte, offset int64) error {
	if ok, _ := readAtOnce(p.reads, b, offset); ok {
		return nil
	}
	return p.readAndWait(b, offset)
}

// request makes the disk begin to read the bytes from begin to end. The later read reports errors.
func (p *part) request(begin, end int64) {
	for ; begin < end; begin += mostAhead { // the kernel may shorten a larger request
		_ = p.reads.Prefetch(begin, min(mostAhead, end-begin))
	}
}

func (p *part) readAndWait(b []byte, offset int64) error {
	n, err := p.reads.ReadAt(b, offset)
	if n == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return p.damaged(err)
}

func (p *part) damaged(err error) error { return &DamageError{p.path, err} }

// set has the segments at one moment, in the order of their revisions. It does not change.
type set struct {
	parts    []part
	users    atomic.Int64
	replaced int // how often segments were replaced or removed since New
}

func newSet(parts []part) *set {
	s := &set{parts: parts}
	s.users.Store(1) // the log's own reference
	for i := range parts {
		parts[i].sets.Add(1)
	}
	return s
}

// drop ends one use of the set.
func (s *set) drop() (err error) {
	if s.users.Add(-1) > 0 {
		return nil
	}
	for i := range s.parts {
		if p := &s.parts[i]; p.sets.Add(-1) == 0 {
			err = errors.Join(err, p.close())
		}
	}
	return err
}

// find returns the part that may have the record of a revision, nil if there is none.
func (s *set) find(r Revision) *part {
	i := sort.Search(len(s.parts), func(i int) bool { return s.parts[i].from > r.Main }) - 1
	if i < 0 || !s.parts[i].covers(r) {
		return nil
	}
	return &s.parts[i]
}
