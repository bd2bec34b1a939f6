package mvcc

import "sync"

// Scratch holds the records of one answer that the cache does not keep. The zero value is ready
// for use. It belongs to one goroutine.
type Scratch struct {
	// CacheOnly makes RangeCached read no file. Each record that is not in the cache then counts as being on the disk.
	CacheOnly bool
	// Prefetch makes RangeCached request the record at which it stops from the disk.
	Prefetch bool

	buf    *[maxInlineBytes]byte
	used   int
	onDisk bool
}

// OnDisk reports whether RangeCached has stopped at a record that the kernel may have to read from the disk.
func (s *Scratch) OnDisk() bool { return s.onDisk }

var scratchBuffers = sync.Pool{New: func() any { return new([maxInlineBytes]byte) }}

// take returns an empty buffer for n bytes, or nil if there is no more room.
func (s *Scratch) take(n int) []byte {
	if s.used+n > maxInlineBytes {
		return nil
	}
	if s.buf == nil {
		s.buf = scratchBuffers.Get().(*[maxInlineBytes]byte)
	}
	s.used += n
	return s.buf[s.used-n : s.used-n : s.used]
}

// Release returns the buffer to the pool. The records in it become invalid.
func (s *Scratch) Release() {
	if s.buf != nil {
		scratchBuffers.Put(s.buf)
	}
	*s = Scratch{}
}

// atOnce is like load, but does not wait for a disk. It returns nil if the record is not in memory,
// or is too large for the goroutine of a connection. The record may be in s.
func (k *Keyspace) atOnce(v *version, s *Scratch) []byte {
	if v.size > maxInlineBytes {
		return nil
	}
	if kv := k.cache.get(v); kv != nil || v.size == 0 {
		return kv
	}
	if s.CacheOnly {
		s.onDisk = true
		return nil
	}
	var buf []byte
	wanted := k.cache.wants(v)
	if !wanted {
		buf = s.take(int(v.size))
	}
	kv, onDisk := k.store.RecordAtOnce(v.record(), buf)
	if s.onDisk = onDisk; onDisk && s.Prefetch {
		k.store.Prefetch(v.record())
	}
	if kv != nil && wanted {
		k.cache.put(v, kv)
	}
	return kv
}
