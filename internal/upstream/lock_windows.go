package upstream

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"golang.org/x/sys/windows"
)

// Lock locks the database of a member of upstream's etcd. It returns ErrLocked while that member runs, because the member holds the
// same lock: that of bbolt, on one byte far behind the end of the file.
func Lock(path string) (io.Closer, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	at := &windows.Overlapped{Offset: math.MaxUint32, OffsetHigh: math.MaxUint32}
	switch err := windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, at); {
	case errors.Is(err, windows.ERROR_LOCK_VIOLATION):
		return nil, errors.Join(fmt.Errorf("%s is %w: %w", path, ErrLocked, err), f.Close())
	case err != nil:
		return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
	}
	return f, nil
}
