//go:build unix

package hardlink

import (
	"io/fs"
	"syscall"
)

// Shared reports whether a file has more than one hard link.
func Shared(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink > 1
}
