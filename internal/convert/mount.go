package convert

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// refuseMounts returns an error if a part of the old data is on another mount than the data directory. The new data would
// be written to the wrong disk, and after a reboot the mount would cover it with the old data.
func (c *conversion) refuseMounts() error {
	if vfs.Root(c.FS) != vfs.Default {
		return nil
	}
	for _, dir := range []string{c.path(memberDir), c.path(memberDir, "snap"), c.path(memberDir, "wal")} {
		if c.onAnotherMount(dir) {
			return fmt.Errorf("%s is a mount point, or a symbolic link to another mount: replace it by an ordinary directory with its files for the conversion", dir)
		}
	}
	return nil
}

// onAnotherMount reports whether dir and the data directory are on different mounts. It renames a file that does not
// exist: Linux compares the mounts first. Device numbers would not show a bind mount. On other systems the result may be false.
func (c *conversion) onAnotherMount(dir string) bool {
	const absent = "no-such-file"
	return errors.Is(c.FS.Rename(c.FS.PathJoin(dir, absent), c.path(absent)), syscall.EXDEV)
}
