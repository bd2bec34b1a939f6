//go:build !unix

package hardlink

import "io/fs"

// Shared returns false, because a FileInfo of this system has no number of links.
func Shared(fs.FileInfo) bool { return false }
