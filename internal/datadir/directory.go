package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/wal"
)

// ReserveFile is the name of the file that only occupies disk space. Earlier versions have it beside homeDir.
const ReserveFile = "reserve"

const (
	homeDir           = "member"
	logDir            = "wal"
	bootstrappingFile = "bootstrapping"
	restoringFile     = "restoring"
	currentFile       = "current"
	storePrefix       = "store-"
	firstStore        = storePrefix + "1"
)

// HomePath returns the folder of a data directory that has the data of the member.
func HomePath(disk vfs.FS, path string) string { return disk.PathJoin(path, homeDir) }

// ReservePath returns the path of the file that reserves disk space for a member; see package space.
func ReservePath(disk vfs.FS, path string) string { return disk.PathJoin(path, homeDir, ReserveFile) }

// LogPath returns the directory of the raft log: wal, or the default inside the data directory if wal is "".
func LogPath(disk vfs.FS, path, wal string) string {
	if wal != "" {
		return wal
	}
	return disk.PathJoin(path, homeDir, logDir)
}

// directory is a locked data directory.
type directory struct {
	fs   vfs.FS
	path string // of the data directory
	home string // the directory of the stores and of currentFile
	log  string
	// inside means that no log directory was configured, so the log is inside the data directory.
	inside bool
	// anchored is fs if the directory came from openDirectory.
	anchored *anchoredFS
	// unlockData releases the lock of the data directory.
	unlockData func() error
	// unlockLog is nil until lockLog has locked the log.
	unlockLog func()
	// warnings are for the operator.
	warnings []string
}

// directoryAt returns the directory for the values of --data-dir and --wal-dir. It does not access the disk.
func directoryAt(disk vfs.FS, path, log string) *directory {
	return &directory{fs: disk, path: path, home: disk.PathJoin(path, homeDir), log: LogPath(disk, path, log), inside: log == ""}
}

// openDirectory creates the directory if necessary, locks it, and moves the files of earlier
// releases to their present places.
func openDirectory(o *Options) (*directory, error) {
	disk, path := &anchoredFS{FS: Private(o.FS)}, o.Path
	d := directoryAt(disk, path, o.Log)
	d.anchored = disk
	if err := disk.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("--data-dir: %w", err)
	}
	if err := d.refuseUpstream(); err != nil {
		return nil, err
	}
	if err := d.restrict(path, false); err != nil {
		return nil, fmt.Errorf("--data-dir: %w", err)
	}
	d.unlockData = func() error { return nil }
	if !o.CallerHasLock {
		var err error
		if d.unlockData, err = Lock(o.FS, path); err != nil {
			return nil, err
		}
	}
	d.dropReleasedReserve()
	if o.Locked != nil {
		o.Locked()
	}
	if err := d.moveReleased(); err != nil {
		return nil, errors.Join(err, d.unlockData())
	}
	return d, nil
}

// lockLog locks the directory of the log, unless it is locked already. A copy of a data directory has its own LockFile,
// but may lead to the same log.
func (d *directory) lockLog() error {
	if vfs.Root(d.fs) != vfs.Default || d.unlockLog != nil {
		return nil
	}
	var ok bool
	if d.unlockLog, ok = lockDirectory(d.log); !ok {
		return fmt.Errorf("the log in %s is %w, such as etcdutl dump-log or another member: a copy of a data directory needs a copy of its --wal-dir", d.log, ErrInUse)
	}
	return nil
}

// unlock releases the log and the data directory.
func (d *directory) unlock() error {
	d.anchored.release()
	if d.unlockLog != nil {
		d.unlockLog()
	}
	return d.unlockData()
}

// lacksHardLinks reports whether the file system refuses a hard link. A simulated disk is not asked.
func (d *directory) lacksHardLinks() bool {
	if vfs.Root(d.fs) != vfs.Default {
		return false
	}
	probe := d.file(currentFile + ".link")
	err := d.fs.Link(d.file(currentFile), probe)
	_ = d.fs.Remove(probe) // a link that stays does no harm
	return errors.Is(err, errors.ErrUnsupported)
}

// file is the path of a file that belongs to the member's data.
func (d *directory) file(name string) string { return d.fs.PathJoin(d.home, name) }

func (d *directory) exists(path string) (bool, error) {
	_, err := d.fs.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, wrap(err)
}

// beginRestore records that a restore has begun. If the restore is interrupted, the record keeps a
// member from starting with a partial or empty state.
func (d *directory) beginRestore() error {
	if err := d.fs.MkdirAll(d.home, 0o700); err != nil {
		return wrap(err)
	}
	if err := d.syncAncestors(d.home); err != nil {
		return err
	}
	return d.write(d.file(restoringFile), "")
}

// refuseRestoring returns an error if a restore was cut short.
func (d *directory) refuseRestoring() error {
	there, err := d.exists(d.file(restoringFile))
	if err == nil && there {
		return fmt.Errorf("--data-dir %s: a restore into it was cut short: delete the directory, and restore again", d.path)
	}
	return err
}

// refuseUsedLog returns an error if the log is not that of a first start. After an interrupted bootstrap, another data
// directory may have taken over the same --wal-dir. The log of a first start has a term of at most 1. So has
// that of a restore, but it does not begin at entry 1.
func (d *directory) refuseUsedLog() error {
	switch log, err := wal.Read(d.fs, d.log); {
	case errors.Is(err, wal.ErrNoLog):
		return nil
	case err != nil:
		return fmt.Errorf("%w: %w", d.errStrayLog(), err)
	case log.HardState.GetTerm() > 1 || log.Prev.Index > 0:
		return d.errStrayLog()
	}
	return nil
}

func (d *directory) errStrayLog() error {
	return fmt.Errorf("--wal-dir %s holds a log but %s is missing in --data-dir %s: the data is incomplete", d.log, currentFile, d.path)
}

// beginBootstrap deletes the files of an interrupted bootstrap, and records that a new bootstrap has begun. It
// refuses a directory with a store or log that is not from an interrupted bootstrap. The record has the path of the
// new log, and only that log is deleted.
func (d *directory) beginBootstrap() error {
	interrupted, log, err := d.note(d.file(bootstrappingFile))
	if err != nil {
		return err
	}
	if names, err := d.list(d.file(firstStore)); err != nil {
		return err
	} else if len(names) > 0 && !interrupted {
		return fmt.Errorf("--data-dir %s: %s is not empty but %s is missing: the data is incomplete", d.path, firstStore, currentFile)
	}
	if ok, err := wal.Exists(d.fs, d.log); err != nil {
		return wrap(err)
	} else if ok && (!interrupted || log != d.log) {
		return d.errStrayLog()
	}
	if usual := d.file(logDir); interrupted && log == usual && d.log != usual { // refuseSecondLog would find that log
		if err := d.clearLog(usual); err != nil {
			return err
		}
	}
	for _, path := range []string{d.home, d.log} {
		if err := d.fs.MkdirAll(path, 0o700); err != nil {
			return wrap(err)
		}
		if err := d.syncAncestors(path); err != nil {
			return err
		}
	}
	if err := d.lockLog(); err != nil {
		return err
	}
	if interrupted {
		if err := d.refuseUsedLog(); err != nil {
			return err
		}
	}
	if err := d.write(d.file(bootstrappingFile), d.log+"\n"); err != nil {
		return err
	}
	if err := d.fs.RemoveAll(d.file(firstStore)); err != nil {
		return wrap(err)
	}
	return d.clearLog(d.log)
}

// clearLog deletes the files of the log in dir, durably. A missing directory is not an error.
func (d *directory) clearLog(dir string) error {
	if err := wal.Clear(d.fs, dir); err != nil {
		return err
	}
	if err := d.syncDir(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// note reads a file that names the directory of a log. The first result reports whether the file exists.
func (d *directory) note(path string) (there bool, log string, err error) {
	b, there, err := d.read(path, 64<<10)
	return there, strings.TrimSuffix(string(b), "\n"), err
}

// read returns the content of a small file, truncated to the given number of bytes. A missing file is not an error.
func (d *directory) read(path string, most int64) (content []byte, there bool, err error) {
	f, err := d.fs.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, wrap(err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, most))
	return b, true, wrap(err)
}

// syncAncestors makes the name of a directory durable, and the names of its parents, because their creator may not
// have done so. It stops at the first directory that it has no permission to open, or that a read-only file system
// cannot sync. This process cannot have created such a directory.
func (d *directory) syncAncestors(path string) error {
	for above := d.fs.PathDir(path); ; path, above = above, d.fs.PathDir(above) {
		if err := d.syncDir(above); errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) {
			return nil
		} else if err != nil {
			return err
		}
		if above == path || above == d.fs.PathDir(above) {
			return nil
		}
	}
}

// list returns the names in a directory, or none if it does not exist.
func (d *directory) list(path string) ([]string, error) {
	names, err := d.fs.List(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return names, wrap(err)
}

// endBootstrap puts the first store in force.
func (d *directory) endBootstrap() error {
	if err := d.point(firstStore); err != nil {
		return err
	}
	return d.clearBootstrap()
}

// clearBootstrap deletes the marker files of a bootstrap and of a restore.
func (d *directory) clearBootstrap() error {
	for _, name := range []string{bootstrappingFile, restoringFile} {
		if err := d.fs.Remove(d.file(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return wrap(err)
		}
	}
	return d.syncDir(d.home)
}

// write makes or replaces a small file, durably and atomically.
func (d *directory) write(path, content string) error {
	tmp := path + ".tmp"
	f, err := d.fs.Create(tmp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return wrap(err)
	}
	_, err = io.WriteString(f, content)
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = d.fs.Rename(tmp, path)
	}
	if err != nil {
		return wrap(err)
	}
	return d.syncDir(d.fs.PathDir(path))
}

func (d *directory) syncDir(path string) error {
	f, err := d.fs.OpenDir(path)
	if err != nil {
		return wrap(err)
	}
	return wrap(errors.Join(f.Sync(), f.Close()))
}

func wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("datadir: %w", err)
}
