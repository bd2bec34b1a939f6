package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/space/free"
)

// LockFile is the name of the file that a process locks while it uses a data directory.
const LockFile = "lock"

// ErrInUse is returned for a directory that another process has locked.
var ErrInUse = errors.New("in use by another process")

// Lock locks the data directory path, or returns an error that wraps ErrInUse. On Linux, unlock also deletes the lock file,
// because scripts expect an empty directory after they have moved homeDir away.
func Lock(disk vfs.FS, path string) (unlock func() error, err error) {
	name := disk.PathJoin(path, LockFile)
	unlock, err = lockFile(disk, name)
	if free.Exhausted(err) { // the file is missing, so no member runs
		_ = disk.Remove(ReservePath(disk, path)) // if that fails, so does the next attempt
		unlock, err = lockFile(disk, name)
	}
	if err != nil {
		return nil, lockError(path, name, err)
	}
	return unlock, nil
}

// lockFile locks a file, which it creates if necessary.
func lockFile(disk vfs.FS, name string) (unlock func() error, err error) {
	if vfs.Root(disk) == vfs.Default {
		if unlock, err := lockTransient(name); !errors.Is(err, errors.ErrUnsupported) {
			return unlock, err
		}
	}
	lock, err := Private(disk).Lock(name)
	if err != nil {
		return nil, err
	}
	return lock.Close, nil
}

// lockError describes the error of locking the file lock in the data directory path. The result wraps ErrInUse, unless
// the file could not be opened.
func lockError(path, lock string, err error) error {
	if errors.As(err, new(*fs.PathError)) && !errors.Is(err, syscall.EAGAIN) {
		return fmt.Errorf("--data-dir: %w", err)
	}
	return fmt.Errorf("--data-dir %s is %w: lock %s: %w", path, ErrInUse, lock, err)
}
