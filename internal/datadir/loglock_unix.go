//go:build unix

package datadir

import (
	"errors"
	"os"
	"syscall"
)

// lockDirectory locks a directory without creating a file in it. ok is false if the lock is taken. If the directory cannot
// be opened, or its file system has no such locks, lockDirectory succeeds without a lock.
func lockDirectory(path string) (unlock func(), ok bool) {
	f, err := os.Open(path)
	if err != nil {
		return func() {}, true
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		_ = f.Close() // it was only read
		return nil, false
	}
	return func() {
		// Close alone would not unlock while a starting child process has a copy of the descriptor.
		_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN)
		_ = f.Close()
	}, true
}
