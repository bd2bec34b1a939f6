package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Modes of the directories and files with keys, values or the log.
const (
	privateDir  = 0o700
	privateFile = 0o600
)

// Private returns a file system that makes directories and files for their owner alone. Its open files can be
// renamed and deleted, also on Windows.
func Private(disk vfs.FS) vfs.FS { return privateFS{renamable(disk)} }

// privateFS creates directories and files with access for their owner only; see also UnmaskOwner. The
// storage engine requests wider permissions.
type privateFS struct{ vfs.FS }

// Unwrap implements vfs.FS.
func (p privateFS) Unwrap() vfs.FS { return p.FS }

// MkdirAll implements vfs.FS.
func (p privateFS) MkdirAll(dir string, _ os.FileMode) error { return p.FS.MkdirAll(dir, privateDir) }

// Create implements vfs.FS.
func (p privateFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return private(p.FS.Create(name, category))
}

// OpenReadWrite implements vfs.FS.
func (p privateFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return private(p.FS.OpenReadWrite(name, category, opts...))
}

// Link implements vfs.FS. A file system without hard links returns EPERM, but the engine copies a file only after other
// errors than those of permissions.
func (p privateFS) Link(from, to string) error {
	err := p.FS.Link(from, to)
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: %s", errors.ErrUnsupported, err.Error())
	}
	return err
}

// Lock implements vfs.FS. The operating system lets a process lock the same file twice. The engine's file system
// refuses that, but only if the names are equal. So Lock converts name to an absolute path, and resolves the
// symbolic links in its directory.
func (p privateFS) Lock(name string) (io.Closer, error) {
	if vfs.Root(p.FS) == vfs.Default {
		dir, err := filepath.EvalSymlinks(filepath.Dir(name))
		if err != nil {
			return nil, err
		}
		if absolute, err := filepath.Abs(dir); err == nil { // the working directory may be deleted
			dir = absolute
		}
		name = filepath.Join(dir, filepath.Base(name))
	}
	return p.FS.Lock(name)
}

// private restricts the mode of a file that was opened for writing. File systems without modes
// refuse that; then only the mode of the directory protects the file.
func private(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	_ = chmod(f, privateFile)
	return writtenFile{f}, nil
}

// writtenFile is a file that was opened for writing.
type writtenFile struct{ vfs.File }

// SyncTo implements vfs.File. The call only starts writeback, so it may fail if a seccomp profile denies it.
func (f writtenFile) SyncTo(length int64) (fullSync bool, err error) {
	if fullSync, err = f.File.SyncTo(length); errors.Is(err, syscall.EPERM) {
		return false, nil
	}
	return fullSync, err
}

// restrict adds a warning if other users have access to a directory. If own is set, it first tries to restrict the
// directory to its owner, and warns only if that fails.
func (d *directory) restrict(path string, own bool) error {
	f, err := d.fs.OpenDir(path)
	if err != nil {
		return wrap(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || f.Fd() == vfs.InvalidFd || runtime.GOOS == "windows" { // no modes
		return wrap(err)
	}
	if info.Mode().Perm()&0o077 != 0 && (!own || chmod(f, privateDir) != nil) {
		d.warnings = append(d.warnings, fmt.Sprintf("check file permission: directory %q exist, but the permission is %q. "+
			"The recommended permission is %q to prevent possible unprivileged access to the data", path, info.Mode(), os.FileMode(privateDir)))
	}
	return nil
}
