package datadir

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/wal"
)

// ReadLog checks the log of a stopped member, and calls use with it while the log is locked. It changes no file,
// and needs no store: it works even if the store is lost or damaged. log is the value of --wal-dir; if it is "", the
// log is read from where it was at the last start, unless that was a relative --wal-dir.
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
	if d.log, err = d.findLog(log); err != nil {
		return err
	}
	return d.readLog(use)
}

// findLog returns the directory that has the log. flag is the value of --wal-dir.
func (d *directory) findLog(flag string) (string, error) {
	places := []string{d.file(logDir), d.fs.PathJoin(d.path, releasedLog)}
	var missing error
	switch last := d.markedLog(); {
	case flag != "":
		places, missing = []string{flag}, fmt.Errorf("--wal-dir %s: %w", flag, wal.ErrNoLog)
	case last == "":
		missing = fmt.Errorf("%s has no data of a member of this program", d.path)
	case filepath.IsAbs(last):
		places = slices.Insert(places, 0, last)
		missing = fmt.Errorf("at the last start the log lay in %s; if it was moved, set --wal-dir: %w", last, wal.ErrNoLog)
	default: // from another working directory, the path may lead to the log of another member
		missing = fmt.Errorf("at the last start the log lay in %s, relative to the working directory of the member: set --wal-dir", last)
	}
	for _, place := range places {
		if there, err := wal.Exists(d.fs, place); err != nil || there {
			return place, wrap(err)
		}
	}
	return "", missing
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
