package ctl

import (
	"os"

	"golang.org/x/sys/unix"
)

// startWriteback makes the kernel begin to write a part of a file to the disk. It does not wait for the disk.
func startWriteback(f *os.File, from, length int64) {
	// The later Sync reports any write error.
	_ = unix.SyncFileRange(int(f.Fd()), from, length, unix.SYNC_FILE_RANGE_WRITE)
}
