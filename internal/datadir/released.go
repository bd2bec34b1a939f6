package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/wal"
)

// releasedLog is the log's directory in data of the first released version. That version has no homeDir: its other
// files are in the data directory itself, under the same names as today. It refuses a directory with a homeDir.
const releasedLog = "log"

// moveReleased moves the data of the first release to its present place. The old pointer is
// moved last, and each step is durable before the next. A start after a crash finds the pointer
// and continues with the remaining files.
func (d *directory) moveReleased() error {
	old := *d
	old.home = d.path
	pointerPath := old.file(currentFile)
	b, there, err := d.read(pointerPath, 256)
	if err != nil {
		return err
	}
	if !there {
		if begun, err := d.exists(d.file(currentFile)); err != nil {
			return err
		} else if !begun {
			if err := d.endReleasedBootstrap(&old); err != nil {
				return err
			}
		}
		return d.stayReleased(&old)
	}
	name := strings.TrimSuffix(string(b), "\n")
	if !isStore(name) {
		return fmt.Errorf("datadir: %s is damaged: it names the store %q", pointerPath, b)
	}
	if err := d.refuseTwice(&old, name); err != nil {
		return err
	}
	if d.isRelativeLink(old.file(name)) {
		return fmt.Errorf("--data-dir %s: %s is a relative symbolic link, and cannot be moved to %s/: make its target absolute", d.path, old.file(name), homeDir)
	}
	// If the record of a bootstrap remained, the next start would delete a log that is in force.
	if err := old.clearBootstrap(); err != nil {
		return err
	}
	if err := d.fs.MkdirAll(d.home, 0o700); err != nil {
		return wrap(err)
	}
	if err := d.syncDir(d.path); err != nil {
		return err
	}
	if err := d.move(old.file(name), d.file(name)); err != nil {
		return fmt.Errorf("--data-dir %s: the store of a released version could not be moved: %w", d.path, err)
	}
	if err := d.moveLog(&old); err != nil {
		return err
	}
	if err := d.point(name); err != nil {
		return err
	}
	if err := old.clearStores(old.file(name)); err != nil {
		return err
	}
	if err := d.fs.Remove(pointerPath); err != nil {
		return wrap(err)
	}
	return d.syncDir(d.path)
}

// dropReleasedReserve deletes the reserve of earlier versions, which lies beside homeDir. A file that stays does no harm.
func (d *directory) dropReleasedReserve() {
	path := d.fs.PathJoin(d.path, ReserveFile)
	if info, err := d.fs.Stat(path); err == nil && info.Mode().IsRegular() {
		_ = d.fs.Remove(path)
	}
}

// refuseTwice refuses a directory with the data of two members, for example after a backup of
// an earlier release was copied over newer data. It also refuses a pointer to a store that does
// not exist.
func (d *directory) refuseTwice(old *directory, name string) error {
	there, err := d.exists(old.file(name))
	if err != nil {
		return err
	}
	moved, err := d.exists(d.file(name))
	if err != nil {
		return err
	}
	begun, err := d.exists(d.file(currentFile))
	switch {
	case err != nil:
		return err
	case there && begun:
		return fmt.Errorf("--data-dir %[1]s holds data of this program twice: %[2]s with %[3]s, and %[4]s/: move one of them away",
			d.path, currentFile, name, homeDir)
	case !there && !moved:
		return fmt.Errorf("--data-dir %s: %s names the store %s, which is missing: the data is incomplete, or %[2]s is damaged", d.path, old.file(currentFile), name)
	}
	return nil
}

// move renames a directory, durably. It does nothing if the source does not exist, as after an earlier move.
func (d *directory) move(from, to string) error {
	if there, err := d.exists(from); err != nil || !there {
		return err
	}
	if err := d.fs.Rename(from, to); err != nil {
		return wrap(err)
	}
	// The new name is synced first. A crash may then leave both names, but cannot lose both.
	return errors.Join(d.syncDir(d.fs.PathDir(to)), d.syncDir(d.fs.PathDir(from)))
}

// moveLog moves the log, unless a log directory is configured. A log on a disk of its own, or behind a relative
// symbolic link that the move would break, stays in its old place.
func (d *directory) moveLog(old *directory) error {
	from, to := old.file(releasedLog), d.log
	if there, err := wal.Exists(d.fs, from); err != nil || !there || !d.inside {
		return wrap(err)
	}
	if d.isRelativeLink(from) {
		return d.stayReleased(old)
	}
	err := d.move(from, to)
	if there, _ := wal.Exists(d.fs, from); err != nil && !there {
		return fmt.Errorf("--data-dir %s: the log of a released version could not be moved: %w", d.path, err)
	}
	return d.stayReleased(old)
}

// isRelativeLink reports whether path is a symbolic link with a relative target.
func (d *directory) isRelativeLink(path string) bool {
	if vfs.Root(d.fs) != vfs.Default {
		return false
	}
	target, err := os.Readlink(path)
	return err == nil && !filepath.IsAbs(target)
}

// stayReleased keeps a log that could not be moved in its old place.
func (d *directory) stayReleased(old *directory) error {
	if !d.inside {
		return nil
	}
	if moved, err := wal.Exists(d.fs, d.log); err != nil || moved {
		return wrap(err)
	}
	if there, err := wal.Exists(d.fs, old.file(releasedLog)); err != nil || !there {
		return wrap(err)
	}
	d.log = old.file(releasedLog)
	return nil
}

// endReleasedBootstrap deletes the files of an interrupted first start of an earlier release.
// That member has not answered anything.
func (d *directory) endReleasedBootstrap(old *directory) error {
	there, log, err := d.note(old.file(bootstrappingFile))
	if err != nil {
		return err
	}
	if !there {
		if names, err := d.list(old.file(firstStore)); err != nil || len(names) == 0 {
			return err
		}
		return fmt.Errorf("--data-dir %s: %s is not empty but %s is missing: the data is incomplete", d.path, firstStore, currentFile)
	}
	if log == old.file(releasedLog) || log == d.log {
		old.log = log
		if err := old.clearUnusedLog(); err != nil {
			return err
		}
	}
	if err := d.fs.RemoveAll(old.file(firstStore)); err != nil {
		return wrap(err)
	}
	return old.clearBootstrap()
}

// clearUnusedLog deletes the log of an interrupted first start, durably. It refuses a log that another data directory has taken over.
func (d *directory) clearUnusedLog() error {
	if err := d.lockLog(); err != nil {
		return err
	}
	if d.unlockLog != nil {
		defer d.unlockLog()
	}
	if err := d.refuseUsedLog(); err != nil {
		return err
	}
	return d.clearLog(d.log)
}
