//go:build !unix

package wal

import "io/fs"

// isShared returns false, because a FileInfo of this system has no number of links.
func isShared(fs.FileInfo) bool { return false }
