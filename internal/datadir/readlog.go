package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/wal"
)

// ReadLog checks the log of a stopped member, and calls use with it while the directory is locked. It changes no file,
// and needs no store: it works even if the member can no longer start. log is the value of --wal-dir; if it is "", the
// log is read from where it was at the last start.
func ReadLog(disk vfs.FS, path, log string, use func(*wal.Content) error) (err error) {
	d := &directory{fs: disk, path: path, home: disk.PathJoin(path, homeDir)}
	lock := disk.PathJoin(path, LockFile)
	if _, err := disk.Stat(lock); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s has no data of a member of this program", path)
	} else if err != nil {
		return wrap(err)
	}
	switch held, refusal := Private(disk).Lock(lock); {
	case refusal == nil:
		defer func() { err = errors.Join(err, held.Close()) }()
	case errors.Is(refusal, syscall.EROFS): // the lock needs a writable file; a read-only copy is read without it
	default:
		return LockError(path, lock, refusal)
	}
	places := []string{log}
	if log == "" {
		places = []string{d.markedLog(), d.file(logDir), disk.PathJoin(path, releasedLog)}
	}
	var content *wal.Content
	for _, place := range places {
		if place == "" {
			continue
		}
		if content, err = wal.Read(disk, place); !errors.Is(err, wal.ErrNoLog) {
			break
		}
	}
	if err != nil {
		return err
	}
	return use(content)
}
