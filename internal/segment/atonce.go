package segment

import "github.com/cockroachdb/pebble/v2/vfs"

// CachedFile is a file with its own page cache, such as one of a simulated disk. For other files, a Log asks the kernel.
type CachedFile interface {
	vfs.File
	// InMemory reports whether a read of n bytes at an offset would not wait for the disk.
	InMemory(offset, n int64) bool
}

// readAtOnce fills b with the bytes at an offset if they are in memory. onDisk reports whether some of the bytes
// are only on the disk; ok may be false for other reasons, too.
func readAtOnce(f vfs.File, b []byte, offset int64) (ok, onDisk bool) {
	cached, ok := f.(CachedFile)
	if !ok {
		return readPageCache(f, b, offset)
	}
	if !cached.InMemory(offset, int64(len(b))) {
		return false, true
	}
	n, _ := f.ReadAt(b, offset) // a read that waits reports errors
	return n == len(b), false
}
