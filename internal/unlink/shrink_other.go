//go:build !linux

package unlink

import (
	"context"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func lastLinkBytes(string) int64 { return 0 }

// openLastLink returns nil, because files are not shrunk on this system. Windows would refuse to delete an open file.
func openLastLink(vfs.FS, string) vfs.File { return nil }

func shrink(context.Context, vfs.File, func() int64, func()) {}
