package datadir

import (
	"errors"
	"io/fs"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/windows"
)

// renamable returns a file system on which open files can be renamed and deleted. The log and the segments get their
// final names while they are open.
func renamable(disk vfs.FS) vfs.FS {
	if disk != vfs.Default {
		return disk
	}
	return sharingFS{disk}
}

// sharingFS opens files with FILE_SHARE_DELETE, which package os omits. It ignores the options of an open, which are hints for Linux.
type sharingFS struct{ vfs.FS }

// Unwrap implements vfs.FS.
func (s sharingFS) Unwrap() vfs.FS { return s.FS }

// Create implements vfs.FS. It replaces an existing file, so that other hard links keep their contents.
func (s sharingFS) Create(name string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	if err := s.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return openShared(name, windows.GENERIC_READ|windows.GENERIC_WRITE, windows.CREATE_NEW)
}

// Open implements vfs.FS.
func (sharingFS) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	return openShared(name, windows.GENERIC_READ, windows.OPEN_EXISTING)
}

// OpenReadWrite implements vfs.FS.
func (sharingFS) OpenReadWrite(name string, _ vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	return openShared(name, windows.GENERIC_READ|windows.GENERIC_WRITE, windows.OPEN_ALWAYS)
}

func openShared(name string, access, creation uint32) (vfs.File, error) {
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	var handle windows.Handle
	path, err := windows.UTF16PtrFromString(name)
	if err == nil {
		handle, err = windows.CreateFile(path, access, share, nil, creation, windows.FILE_ATTRIBUTE_NORMAL, 0)
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return sharedFile{os.NewFile(uintptr(handle), name)}, nil
}

// sharedFile is a file of sharingFS.
type sharedFile struct{ *os.File }

// Prefetch implements vfs.File. It does nothing.
func (sharedFile) Prefetch(_, _ int64) error { return nil }

// Preallocate implements vfs.File. It does nothing.
func (sharedFile) Preallocate(_, _ int64) error { return nil }

// SyncData implements vfs.File.
func (f sharedFile) SyncData() error { return f.Sync() }

// SyncTo implements vfs.File. It syncs the whole file.
func (f sharedFile) SyncTo(int64) (fullSync bool, err error) {
	err = f.Sync()
	return err == nil, err
}

// Stat implements vfs.File.
func (f sharedFile) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	if err != nil {
		return nil, err
	}
	return sharedInfo{info}, nil
}

// sharedInfo describes a sharedFile.
type sharedInfo struct{ fs.FileInfo }

// DeviceID implements vfs.FileInfo. Windows has no such ID.
func (sharedInfo) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }
