package datadir

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Modes of the directories and files with keys, values or the log.
const (
	privateDir  = 0o700
	privateFile = 0o600
)

// Private returns a file system that makes directories and files for their owner alone.
func Private(disk vfs.FS) vfs.FS { return privateFS{disk} }

// privateFS creates directories and files with access for their owner only, for any umask. The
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

// Lock implements vfs.FS. The operating system does not refuse a second lock to the same process. The file system of the engine does, but it compares
// names. So Lock resolves links, and all callers use the same name.
func (p privateFS) Lock(name string) (io.Closer, error) {
	if vfs.Root(p.FS) == vfs.Default {
		dir, err := filepath.EvalSymlinks(filepath.Dir(name))
		if err == nil {
			dir, err = filepath.Abs(dir)
		}
		if err != nil {
			return nil, err
		}
		name = filepath.Join(dir, filepath.Base(name))
	}
	return p.FS.Lock(name)
}

// private restricts the mode of a file that was opened for writing. File systems without modes
// refuse that; then only the mode of the directory protects the file.
func private(f vfs.File, err error) (vfs.File, error) {
	if err == nil {
		_ = chmod(f, privateFile)
	}
	return f, err
}

// restrict limits the access to a directory to its owner, if own is set. If others can still open
// it, it adds a warning.
func (d *directory) restrict(path string, own bool) error {
	f, err := d.fs.OpenDir(path)
	if err != nil {
		return wrap(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || f.Fd() == vfs.InvalidFd { // in memory
		return wrap(err)
	}
	if info.Mode().Perm()&0o077 != 0 && (!own || chmod(f, privateDir) != nil) {
		d.warnings = append(d.warnings, fmt.Sprintf("check file permission: directory %q exist, but the permission is %q. "+
			"The recommended permission is %q to prevent possible unprivileged access to the data", path, info.Mode(), os.FileMode(privateDir)))
	}
	return nil
}
