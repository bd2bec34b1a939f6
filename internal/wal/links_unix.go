//go:build unix

package wal

import (
	"io/fs"
	"syscall"
)

// isShared reports whether a file has more than one hard link.
func isShared(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink > 1
}
