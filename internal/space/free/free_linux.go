package free

import (
	"os"

	"golang.org/x/sys/unix"
)

// measure returns how many bytes this process can write into dir. It trusts only file systems that store each byte: others
// may compress, or report figures of no real disk.
func measure(dir string) (free int64, ok bool) {
	var s unix.Statfs_t
	if unix.Statfs(dir, &s) != nil || s.Blocks == 0 { // a tmpfs without a limit has no blocks
		return 0, false
	}
	if s.Type != unix.EXT4_SUPER_MAGIC && s.Type != unix.XFS_SUPER_MAGIC && s.Type != unix.TMPFS_MAGIC {
		return 0, false
	}
	blocks := s.Bavail
	if os.Geteuid() == 0 { // root may use the reserved blocks
		blocks = s.Bfree
	}
	return int64(blocks) * int64(s.Bsize), true
}
