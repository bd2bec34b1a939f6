//go:build unix

package upstream

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
)

// Lock locks the database of a member of upstream's etcd. It returns ErrLocked while that member runs, because
// the member holds the same lock.
func Lock(path string) (io.Closer, error) {
	lock, err := lockAs(path, os.O_RDONLY)
	if errors.Is(err, syscall.EBADF) { // NFS locks only files that are open for writing
		return lockAs(path, os.O_RDWR)
	}
	return lock, err
}

// lockAs opens a file with flag, and locks it.
func lockAs(path string, flag int) (io.Closer, error) {
	f, err := os.OpenFile(path, flag, 0)
	if err != nil {
		return nil, err
	}
	switch err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); {
	case errors.Is(err, syscall.EWOULDBLOCK), errors.Is(err, syscall.EACCES):
		return nil, errors.Join(fmt.Errorf("%s is %w: %w", path, ErrLocked, err), f.Close())
	case err != nil:
		return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
	}
	return lockedFile{f}, nil
}

// lockedFile is a file that Lock has locked.
type lockedFile struct{ *os.File }

// Close unlocks and closes the file. Closing alone would not unlock while a starting child process has a copy of the descriptor.
func (f lockedFile) Close() error {
	return errors.Join(syscall.Flock(int(f.Fd()), syscall.LOCK_UN), f.File.Close())
}
