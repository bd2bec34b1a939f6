package rpc

import (
	"encoding/binary"
	"math/bits"
	"sync"
)

// The buffers of large messages are pooled. Leaving them to the garbage collector would cost more than the
// rest of their call, because each garbage collection scans the member's whole index.

// Buffers have sizes from 16 KiB to 4 MiB, as powers of two. Smaller and larger ones are not kept.
const (
	leastBuffer = 14
	mostBuffer  = 22
)

var buffers [mostBuffer - leastBuffer + 1]sync.Pool // of *[]byte, by size

// bufferSize returns the exponent of the smallest power of two that holds n bytes. ok is false if
// buffers of this size are not kept.
func bufferSize(n int) (size int, ok bool) {
	size = bits.Len(uint(n - 1))
	return size, size >= leastBuffer && size <= mostBuffer
}

// takeBuffer returns an empty buffer with room for n bytes. It is not zeroed, and may hold bytes
// of an earlier message.
func takeBuffer(n int) []byte {
	size, ok := bufferSize(n)
	if !ok {
		return make([]byte, 0, n)
	}
	if b, ok := buffers[size-leastBuffer].Get().(*[]byte); ok {
		return *b
	}
	return make([]byte, 0, 1<<size)
}

// giveBuffer keeps a buffer for takeBuffer. Nothing may refer to its bytes any more.
func giveBuffer(b []byte) {
	if size, ok := bufferSize(cap(b)); ok && cap(b) == 1<<size {
		kept := b[:0] // a separate variable, so that only this branch allocates
		buffers[size-leastBuffer].Put(&kept)
	}
}

// extend appends p to b, and takes ownership of b. A pooled result has a capacity of less than
// twice its length.
func extend(b, p []byte) []byte {
	if n := len(b) + len(p); n > cap(b) {
		if _, ok := bufferSize(n); ok {
			larger := append(takeBuffer(n), b...)
			giveBuffer(b)
			b = larger
		}
	}
	return append(b, p...)
}

// messageBuffer returns a buffer for a message of n bytes, with its prefix.
func messageBuffer(n int) []byte {
	b := takeBuffer(5 + n)[:5+n]
	b[0] = 0
	binary.BigEndian.PutUint32(b[1:], uint32(n))
	return b
}
