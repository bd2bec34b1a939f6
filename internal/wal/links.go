package wal

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// unshare replaces a segment with a copy if its file has further hard links, as after cp -al. Otherwise new entries would also
// appear in the log that has the other link. A crash leaves the old file or the whole copy.
func (l *Log) unshare(id uint64) error {
	fs, path := l.opts.FS, l.path(id)
	if info, err := fs.Stat(path); err != nil || !isShared(info) {
		return nil // the recovery reports a file that cannot be read
	}
	own := path + tempSuffix
	err := vfs.Copy(fs, path, own)
	if err == nil {
		err = fs.Rename(own, path)
	}
	if err == nil {
		err = l.sync(l.dir)
	}
	if err != nil {
		_ = fs.Remove(own) // the next Open removes it otherwise
		return fmt.Errorf("wal: copy %s, which has further hard links: %w", path, err)
	}
	return nil
}
