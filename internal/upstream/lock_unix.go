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
	return f, nil
}
