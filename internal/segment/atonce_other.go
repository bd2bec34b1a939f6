//go:build !linux

package segment

import "github.com/cockroachdb/pebble/v2/vfs"

// readAtOnce always returns false: on this platform, any read may wait for the disk.
func readAtOnce(vfs.File, []byte, int64) (ok, onDisk bool) { return false, false }
