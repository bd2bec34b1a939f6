//go:build !unix

package utl

import "io/fs"

func owner(fs.FileInfo) (uid int, known bool) { return 0, false }
