// Package hardlink protects other directories from writes to files that they share by hard links, as after cp -al.
package hardlink

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Unshare replaces a file with a durable copy if it has further hard links, and reports whether it has done so. A crash leaves
// the old file or the whole copy at path, and possibly a file with the name temporary. If path cannot be read, Unshare does nothing.
func Unshare(fs vfs.FS, path, temporary string) (replaced bool, err error) {
	if info, err := fs.Stat(path); err != nil || !Shared(info) {
		return false, nil // the caller's next use reports an error
	}
	if err = vfs.Copy(fs, path, temporary); err == nil {
		err = fs.Rename(temporary, path)
	}
	if err == nil {
		err = syncDir(fs, fs.PathDir(path))
	}
	if err != nil {
		_ = fs.Remove(temporary) // the caller handles it like one that a crash has left
		return false, fmt.Errorf("copy %s, which has further hard links: %w", path, err)
	}
	return true, nil
}

func syncDir(fs vfs.FS, path string) error {
	dir, err := fs.OpenDir(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
