package rpc

import "bytes"

// Limits of a cached header block. It has room for a JWT: some clients never index the field "authorization".
const (
	maxCachedBytes  = 2 << 10
	maxCachedFields = 64
	// A longer block counts as memory of each of its calls, because each call may have a different one.
	maxUncountedBytes = 256
)

// blockCache has decoded header blocks that do not change HPACK's table: they consist of
// indices, and of literals without indexing. Such a block has the same meaning until the table
// changes, and most clients send few different ones.
type blockCache struct {
	entries [8]struct {
		raw []byte
		h   *headers
	}
	next int
}

func (b *blockCache) find(raw []byte) *headers {
	for i := range b.entries {
		if e := &b.entries[i]; e.h != nil && bytes.Equal(e.raw, raw) {
			return e.h
		}
	}
	return nil
}

func (b *blockCache) put(raw []byte, h *headers) {
	e := &b.entries[b.next%len(b.entries)]
	b.next++
	e.raw, e.h = append(e.raw[:0], raw...), h
}

// clear clears the cache, because the block that was just decoded may have changed the table.
func (b *blockCache) clear() {
	if b.next == 0 {
		return
	}
	for i := range b.entries {
		b.entries[i].h = nil
	}
	b.next = 0
}

// cacheable reports whether a block is within the limits of the cache, and leaves HPACK's table unchanged.
func cacheable(raw []byte) bool {
	ok := len(raw) <= maxCachedBytes
	for fields := 0; ok && len(raw) > 0; fields++ {
		switch {
		case fields == maxCachedFields:
			return false
		case raw[0] >= 0x80: // an index
			_, raw, ok = cutInteger(raw, 0x7f)
		case raw[0] >= 0x20: // a literal for the table, or a change of its size
			return false
		default:
			raw, ok = skipLiteral(raw)
		}
	}
	return ok
}

// skipLiteral returns the bytes after a field that is not added to the table (RFC 7541, 6.2.2 and 6.2.3).
func skipLiteral(raw []byte) (rest []byte, ok bool) {
	name, rest, ok := cutInteger(raw, 0x0f)
	if ok && name == 0 { // the name is a string, too
		rest, ok = skipString(rest)
	}
	if !ok {
		return nil, false
	}
	return skipString(rest)
}

func skipString(raw []byte) (rest []byte, ok bool) {
	n, rest, ok := cutInteger(raw, 0x7f)
	if !ok || n > len(rest) {
		return nil, false
	}
	return rest[n:], true
}

// cutInteger decodes an integer of at most three bytes that begins in the bits of mask (RFC 7541, 5.1).
func cutInteger(raw []byte, mask byte) (n int, rest []byte, ok bool) {
	switch {
	case len(raw) > 0 && raw[0]&mask < mask:
		return int(raw[0] & mask), raw[1:], true
	case len(raw) > 1 && raw[1] < 0x80:
		return int(mask) + int(raw[1]), raw[2:], true
	case len(raw) > 2 && raw[2] < 0x80:
		return int(mask) + int(raw[1]&0x7f) + int(raw[2])<<7, raw[3:], true
	}
	return 0, nil, false
}
