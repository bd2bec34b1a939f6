package mvcc

import "sync"

// Scratch holds the records of one answer that the cache does not keep. The zero value is ready
// for use. It belongs to one goroutine.
type Scratch struct {
	buf  *[maxInlineBytes]byte
	used int
}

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
		*s = Scratch{}
	}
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
	if !k.cache.wants(v) {
		return k.store.RecordAtOnce(v.revision(), s.take(int(v.size)))
	}
	kv := k.store.RecordAtOnce(v.revision(), nil)
	if kv != nil {
		k.cache.put(v, kv)
	}
	return kv
}
