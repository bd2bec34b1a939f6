//go:build !linux

package segment

import "github.com/cockroachdb/pebble/v2/vfs"

// shrink does nothing on this system. Closing the deleted file frees its space at once.
func shrink(vfs.File, func()) {}
