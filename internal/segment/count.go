package segment

import (
	"errors"
	"sort"
)

// Counter counts the bytes of needed records in each segment; the rest is garbage. After Open, the owner counts all records, with one or more
// Counters. A Counter belongs to one goroutine.
type Counter struct {
	set  *set
	at   int
	live []int64
}

// NewCounter returns a counter for the present segments. If their records are counted already, it ignores all records.
func (l *Log) NewCounter() *Counter {
	if l.counted.Load() {
		return &Counter{set: newSet(nil)}
	}
	s := l.hold()
	return &Counter{set: s, live: make([]int64, len(s.parts))}
}

// Add counts a needed record with a value of the given size.
func (c *Counter) Add(r Revision, bytes int) {
	parts := c.set.parts
	if c.at >= len(parts) || !parts[c.at].covers(r) {
		c.at = sort.Search(len(parts), func(i int) bool { return parts[i].from > r.Main }) - 1
		if c.at < 0 || !parts[c.at].covers(r) {
			c.at = len(parts) // no segment has the record
			return
		}
	}
	c.live[c.at] += recordBytes + int64(bytes)
}

// Close adds the counted bytes to the segments.
func (c *Counter) Close() error {
	for i := range c.live {
		c.set.parts[i].live.Add(c.live[i])
		c.set.parts[i].atOpen.Add(c.live[i])
	}
	return c.set.drop()
}

var errIncomplete = errors.New("it lacks needed records: were the files of a running member copied one by one?")

// CheckCounts returns a DamageError if the counted records of a segment have more bytes than the segment. A rewritten segment
// then lies beside older entries. CheckCounts does nothing after Counted.
func (l *Log) CheckCounts() error {
	if l.counted.Load() {
		return nil
	}
	s := l.hold()
	defer s.drop() // the files are only read
	for i := range s.parts {
		if p := &s.parts[i]; p.atOpen.Load() > p.neededEnd()-headerBytes {
			return p.damaged(errIncomplete)
		}
	}
	return nil
}

// neededEnd returns the offset behind the last needed record, or a higher one if its block cannot be read.
func (p *part) neededEnd() int64 {
	begin, end := p.block(p.last)
	block := make([]byte, end-begin)
	if p.read(block, begin) != nil {
		return p.end // a later read reports the error
	}
	for len(block) > 0 {
		one, size, err := parseRecord(block, p.from)
		if err != nil || !intact(block[:size]) {
			return p.end
		}
		if one.Revision.Compare(p.last) > 0 {
			break
		}
		block = block[size:]
	}
	return max(end-int64(len(block)), headerBytes)
}

// Counted must be called when all records are counted. Until it is called, Rewrite does nothing.
func (l *Log) Counted() { l.counted.Store(true) }

// Dropped is a record that is not needed any more.
type Dropped struct {
	Revision Revision
	Bytes    int // of its value
}

// Drop counts records as garbage.
func (l *Log) Drop(records []Dropped) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range records {
		l.drop(d)
	}
}

// drop counts a record as garbage. If the record is not in a segment yet, it is queued for
// dropLate.
func (l *Log) drop(d Dropped) {
	if p := l.mu.now.find(d.Revision); p != nil {
		p.live.Add(-recordBytes - int64(d.Bytes))
	} else if n := len(l.mu.tail); l.mu.adopting || n > 0 && d.Revision.Compare(l.mu.tail[0].Revision) >= 0 {
		l.mu.late = append(l.mu.late, d)
	}
}

// dropLate repeats drop for the records that were in no segment before.
func (l *Log) dropLate() {
	late := l.mu.late
	l.mu.late = nil
	for _, d := range late {
		l.drop(d)
	}
}
