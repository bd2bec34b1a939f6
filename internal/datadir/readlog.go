package datadir

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/wal"
)

// ReadLog checks the log of a stopped member, and calls use with it while the log is locked. It changes no file,
// and needs no store: it works even if the member can no longer start. log is the value of --wal-dir; if it is "", the
// log is read from where it was at the last start.
func ReadLog(disk vfs.FS, path, log string, use func(*wal.Content) error) (err error) {
	d := &directory{fs: disk, path: path, home: disk.PathJoin(path, homeDir)}
	// ReadLog creates no lock file. If root's process were killed, that file would keep the member's user out.
	lock := disk.PathJoin(path, LockFile)
	if there, err := d.exists(lock); err != nil {
		return err
	} else if there {
		switch held, refusal := Private(disk).Lock(lock); {
		case refusal == nil:
			defer func() { err = errors.Join(err, held.Close()) }()
		case errors.Is(refusal, syscall.EROFS): // the lock needs a writable file; a read-only copy is read without it
		default:
			return lockError(path, lock, refusal)
		}
	}
	places := []string{log}
	if log == "" {
		places = []string{d.markedLog(), d.file(logDir), disk.PathJoin(path, releasedLog)}
	}
	for _, d.log = range places {
		if d.log == "" {
			continue
		}
		if there, err := wal.Exists(disk, d.log); err != nil {
			return wrap(err)
		} else if there {
			return d.readLog(use)
		}
	}
	if log != "" {
		return fmt.Errorf("--wal-dir %s: %w", log, wal.ErrNoLog)
	}
	return fmt.Errorf("%s has no data of a member of this program", path)
}

// readLog calls use with the log, which no member can open meanwhile.
func (d *directory) readLog(use func(*wal.Content) error) error {
	if err := d.lockLog(); err != nil {
		return err
	}
	if d.unlockLog != nil {
		defer d.unlockLog()
	}
	content, err := wal.Read(d.fs, d.log)
	if err != nil {
		return err
	}
	return use(content)
}
