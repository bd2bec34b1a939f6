package datadir

import (
	"errors"
	"io/fs"
)

// forcedFile exists if the last start of the member had --force-new-cluster.
const forcedFile = "forced"

// WasForced returns the value of the last SetForced in this directory.
func (d *Data) WasForced() (bool, error) { return d.directory.exists(d.directory.file(forcedFile)) }

// SetForced records whether this start of the member has --force-new-cluster.
func (d *Data) SetForced(forced bool) error {
	path := d.directory.file(forcedFile)
	if forced {
		return d.directory.write(path, "")
	}
	if err := d.directory.fs.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return wrap(err)
	}
	return nil
}
