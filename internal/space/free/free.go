// Package free refuses to begin files that cannot fit on their disk. A write that fills the disk before it fails harms
// other programs, such as a running member. The package is apart from space, so that etcdctl links no storage engine.
package free

import (
	"errors"
	"fmt"
	"syscall"
)

// Require returns an error if it is certain that bytes more do not fit into the existing directory dir. If the free space
// is unknown, it returns nil.
func Require(dir string, bytes int64) error {
	if free, ok := measure(dir); ok && free < bytes {
		return fmt.Errorf("not enough disk space in %s: at least %d bytes are needed, and %d are free", dir, bytes, free)
	}
	return nil
}

// Exhausted reports whether err comes from a full disk, or from a full quota of a user or a volume.
func Exhausted(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
