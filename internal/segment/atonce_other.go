//go:build !linux

package segment

import "github.com/cockroachdb/pebble/v2/vfs"

// readPageCache always returns false: on this platform, any read may wait for the disk.
func readPageCache(vfs.File, []byte, int64) (ok, onDisk bool) { return false, false }
