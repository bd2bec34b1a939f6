//go:build !windows

package datadir

import "github.com/cockroachdb/pebble/v2/vfs"

// renamable returns disk: the system renames and deletes open files.
func renamable(disk vfs.FS) vfs.FS { return disk }
