package archive

import (
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// localTypes are the file systems that only one machine mounts at a time: ext2 to ext4, XFS, Btrfs, F2FS, ZFS
// and tmpfs.
var localTypes = []uint32{0xef53, 0x58465342, 0x9123683e, 0xf2f52010, 0x2fc12fc1, 0x01021994}

// isLocal reports whether dir is on a file system in localTypes. It reports false unless fs is the real file system.
func isLocal(fs vfs.FS, dir string) bool {
	var s syscall.Statfs_t
	return vfs.Root(fs) == vfs.Default && syscall.Statfs(dir, &s) == nil && slices.Contains(localTypes, uint32(s.Type))
}
