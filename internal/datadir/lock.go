package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// LockFile is the name of the file that a process locks while it uses a data directory.
const LockFile = "lock"

// ErrInUse is returned for a directory that another process has locked.
var ErrInUse = errors.New("in use by another process")

// lockAttempts limits how often Lock finds that the lock file was replaced.
const lockAttempts = 10

// Lock locks the data directory path, or returns an error that wraps ErrInUse. unlock also deletes the lock file,
// because scripts expect an empty directory after they have moved homeDir away.
func Lock(disk vfs.FS, path string) (unlock func() error, err error) {
	disk = Private(disk)
	name := disk.PathJoin(path, LockFile)
	for range lockAttempts {
		before, _ := os.Stat(name) // nil if the file is missing; Lock then creates it, and reports other errors
		lock, err := disk.Lock(name)
		if err != nil {
			return nil, lockError(path, name, err)
		}
		if vfs.Root(disk) != vfs.Default { // os.SameFile knows only real files, so this file stays
			return lock.Close, nil
		}
		// The last holder may have deleted the file between its opening and its locking. Such a lock excludes no process.
		if isAt(before, name) {
			return func() error {
				if isAt(before, name) { // else the directory was moved, and the name may belong to another process
					_ = disk.Remove(name) // a file that stays does no harm
				}
				return lock.Close()
			}, nil
		}
		if err := lock.Close(); err != nil {
			return nil, wrap(err)
		}
	}
	return nil, fmt.Errorf("--data-dir %s is %w: %s is replaced again and again", path, ErrInUse, name)
}

// isAt reports whether name is still the given file.
func isAt(file fs.FileInfo, name string) bool {
	now, err := os.Stat(name)
	return err == nil && os.SameFile(file, now)
}

// lockError describes the error of locking the file lock in the data directory path. The result wraps ErrInUse, unless
// the file could not be opened.
func lockError(path, lock string, err error) error {
	if errors.As(err, new(*fs.PathError)) && !errors.Is(err, syscall.EAGAIN) {
		return fmt.Errorf("--data-dir: %w", err)
	}
	return fmt.Errorf("--data-dir %s is %w: lock %s: %w", path, ErrInUse, lock, err)
}
