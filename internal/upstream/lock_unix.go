//go:build unix

package upstream

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
)

// Lock locks the database of a member of upstream's etcd. It fails while that member runs, because
// the member holds the same lock.
func Lock(path string) (io.Closer, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("%s is in use by another process: is upstream's etcd still running? %w", path, err), f.Close())
	}
	return lockedFile{f}, nil
}

// lockedFile is a file that Lock has locked.
type lockedFile struct{ *os.File }

// Close unlocks and closes the file. Closing alone would not unlock while a starting child process has a copy of the descriptor.
func (f lockedFile) Close() error {
	return errors.Join(syscall.Flock(int(f.Fd()), syscall.LOCK_UN), f.File.Close())
}
