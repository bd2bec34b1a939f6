package sim

import (
	"hash/crc32"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/segment"
)

// halfEvicted is a file system on which half of the segments are never in memory. Their reads start the read-ahead, which must
// change no result.
type halfEvicted struct{ vfs.FS }

// Open implements vfs.FS.
func (fs halfEvicted) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, segment.Suffix) || crc32.ChecksumIEEE([]byte(name))%2 == 0 {
		return f, err
	}
	return evicted{f}, nil
}

// Unwrap implements vfs.FS.
func (fs halfEvicted) Unwrap() vfs.FS { return fs.FS }

type evicted struct{ vfs.File }

// InMemory implements segment.CachedFile.
func (evicted) InMemory(_, _ int64) bool { return false }
