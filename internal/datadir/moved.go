package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// errMoved is returned for each use of a path after a directory with the member's data has lost its name.
var errMoved = errors.New("was moved, replaced or deleted while the member ran")

// anchoredFS refuses all paths once an anchored directory has lost its name. The paths could then lead into another data
// directory, for example one that an operator has restored in its place. Open files stay usable, so the moved data is left as
// after a crash.
type anchoredFS struct {
	vfs.FS
	// anchors stay open, so that no new directory gets the number of their inodes.
	anchors []*os.File
}

// anchor begins to check the directories in paths. It skips one that cannot be opened. The caller must not use a
// concurrently, and must call release.
func (a *anchoredFS) anchor(paths ...string) {
	if vfs.Root(a.FS) != vfs.Default || runtime.GOOS == "windows" { // Windows moves no directory with open files
		return
	}
	for _, path := range paths {
		if f, err := os.Open(path); err == nil {
			a.anchors = append(a.anchors, f)
		}
	}
}

// release ends the checks.
func (a *anchoredFS) release() {
	for _, f := range a.anchors {
		_ = f.Close() // it was only read
	}
}

// check returns an error that wraps errMoved, or nil. It ignores other errors: the operation that follows reports them.
func (a *anchoredFS) check() error {
	for _, f := range a.anchors {
		if there, err := hasName(f, f.Name()); err == nil && !there {
			return fmt.Errorf("%s %w", f.Name(), errMoved)
		}
	}
	return nil
}

// hasName reports whether name leads to the open file f.
func hasName(f *os.File, name string) (bool, error) {
	own, err := f.Stat()
	if err != nil {
		return false, err
	}
	named, err := os.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && os.SameFile(own, named), err
}

// change calls do unless check fails.
func (a *anchoredFS) change(do func() error) error {
	if err := a.check(); err != nil {
		return err
	}
	return do()
}

// open calls do unless check fails.
func (a *anchoredFS) open(do func() (vfs.File, error)) (vfs.File, error) {
	if err := a.check(); err != nil {
		return nil, err
	}
	return do()
}

// Unwrap implements vfs.FS.
func (a *anchoredFS) Unwrap() vfs.FS { return a.FS }

// Create implements vfs.FS.
func (a *anchoredFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return a.open(func() (vfs.File, error) { return a.FS.Create(name, category) })
}

// Open implements vfs.FS.
func (a *anchoredFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return a.open(func() (vfs.File, error) { return a.FS.Open(name, opts...) })
}

// OpenReadWrite implements vfs.FS.
func (a *anchoredFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return a.open(func() (vfs.File, error) { return a.FS.OpenReadWrite(name, category, opts...) })
}

// OpenDir implements vfs.FS.
func (a *anchoredFS) OpenDir(name string) (vfs.File, error) {
	return a.open(func() (vfs.File, error) { return a.FS.OpenDir(name) })
}

// ReuseForWrite implements vfs.FS.
func (a *anchoredFS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return a.open(func() (vfs.File, error) { return a.FS.ReuseForWrite(from, to, category) })
}

// Link implements vfs.FS.
func (a *anchoredFS) Link(from, to string) error {
	return a.change(func() error { return a.FS.Link(from, to) })
}

// Rename implements vfs.FS.
func (a *anchoredFS) Rename(from, to string) error {
	return a.change(func() error { return a.FS.Rename(from, to) })
}

// Remove implements vfs.FS.
func (a *anchoredFS) Remove(name string) error {
	return a.change(func() error { return a.FS.Remove(name) })
}

// RemoveAll implements vfs.FS.
func (a *anchoredFS) RemoveAll(name string) error {
	return a.change(func() error { return a.FS.RemoveAll(name) })
}

// MkdirAll implements vfs.FS.
func (a *anchoredFS) MkdirAll(dir string, mode os.FileMode) error {
	return a.change(func() error { return a.FS.MkdirAll(dir, mode) })
}

// List implements vfs.FS.
func (a *anchoredFS) List(dir string) ([]string, error) {
	if err := a.check(); err != nil {
		return nil, err
	}
	return a.FS.List(dir)
}
