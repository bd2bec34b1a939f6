package colddisk

import (
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/segment"
)

const pageBytes = 4096

// FS models the page cache for segments. A read waits if it needs a page that is not in memory. During that wait, all
// requested pages arrive, too. Until Evict is called, no read waits. The methods may be called concurrently.
type FS struct {
	vfs.FS
	// OnPrefetch, if set, is called at each Prefetch of a segment. It must be set before the files are read.
	OnPrefetch func()

	mu struct {
		sync.Mutex
		arrives map[page]int // the wait with which a page arrives; nil before Evict
		counts  Counts
	}
}

// Counts has the events since New or the last Evict.
type Counts struct {
	Waits    int // reads that have waited
	Requests int // calls of Prefetch
	Bytes    int // of the pages that were read or requested from the disk
}

type page struct {
	file   string
	number int64
}

// New returns an FS with the files of inner.
func New(inner vfs.FS) *FS { return &FS{FS: inner} }

// Evict removes all pages from memory, and resets the counts.
func (fs *FS) Evict() {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.mu.arrives, fs.mu.counts = map[page]int{}, Counts{}
}

// Counts returns the present counts.
func (fs *FS) Counts() Counts {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.mu.counts
}

// Open implements vfs.FS.
func (fs *FS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, segment.Suffix) {
		return f, err
	}
	return file{f, name, fs}, nil
}

// Unwrap implements vfs.FS.
func (fs *FS) Unwrap() vfs.FS { return fs.FS }

type file struct {
	vfs.File
	name string
	fs   *FS
}

// InMemory implements segment.CachedFile. Like older kernels, it does not request the missing pages.
func (f file) InMemory(offset, n int64) bool {
	m := &f.fs.mu
	m.Lock()
	defer m.Unlock()
	for p := (page{f.name, offset / pageBytes}); m.arrives != nil && p.number*pageBytes < offset+n; p.number++ {
		if wait := m.arrives[p]; wait == 0 || wait > m.counts.Waits {
			return false
		}
	}
	return true
}

func (f file) Prefetch(offset, n int64) error {
	if f.fs.OnPrefetch != nil {
		f.fs.OnPrefetch()
	}
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.fs.mu.counts.Requests++
	f.requestLocked(offset, n)
	return nil
}

func (f file) ReadAt(b []byte, offset int64) (int, error) {
	f.fs.mu.Lock()
	if f.requestLocked(offset, int64(len(b))) {
		f.fs.mu.counts.Waits++
	}
	f.fs.mu.Unlock()
	return f.File.ReadAt(b, offset)
}

// requestLocked requests the pages with n bytes at an offset, and reports whether any has not arrived.
func (f file) requestLocked(offset, n int64) (missing bool) {
	m := &f.fs.mu
	for p := (page{f.name, offset / pageBytes}); m.arrives != nil && p.number*pageBytes < offset+n; p.number++ {
		if m.arrives[p] == 0 {
			m.arrives[p] = m.counts.Waits + 1
			m.counts.Bytes += pageBytes
		}
		missing = missing || m.arrives[p] > m.counts.Waits
	}
	return missing
}
