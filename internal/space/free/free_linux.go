package free

import "golang.org/x/sys/unix"

// measure returns the most bytes that a process can write into dir. It trusts only file systems that store each byte: others
// may compress, or report figures of no real disk.
func measure(dir string) (free int64, ok bool) {
	var s unix.Statfs_t
	if unix.Statfs(dir, &s) != nil || s.Blocks == 0 { // a tmpfs without a limit has no blocks
		return 0, false
	}
	if s.Type != unix.EXT4_SUPER_MAGIC && s.Type != unix.XFS_SUPER_MAGIC && s.Type != unix.TMPFS_MAGIC {
		return 0, false
	}
	return int64(s.Bfree) * int64(s.Bsize), true // with the reserved blocks, which root and some other users may use
}
