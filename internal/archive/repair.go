package archive

import (
	"crypto/rand"
	"errors"
	"io"
	iofs "io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// RepairFile holds the ID of the last repair of the member's state. There is one in the data directory and one in the
// archive, which holds Options.History. If that differs from the member's, the snapshots in the archive may be corrupt or foreign.
const RepairFile = "repair"

// NoteRepair records in a data directory that its corrupt state is about to be replaced. It must be called before the
// replacement. The record is durable, because the archive may stay unreachable over many restarts.
func NoteRepair(fs vfs.FS, dataDir string) error { return noteRepair(fs, dataDir, rand.Text()) }

func noteRepair(fs vfs.FS, dir, id string) error {
	if err := writeFile(fs, fs.PathJoin(dir, RepairFile), []byte(id)); err != nil {
		return err
	}
	return syncDir(fs, dir)
}

// LastRepair returns the ID of the last repair recorded in a directory, or "".
func LastRepair(fs vfs.FS, dir string) (string, error) {
	b, err := readFile(fs, fs.PathJoin(dir, RepairFile))
	return string(b), err
}

// restoreFile holds a random ID in the data of a member that was restored from a backup.
const restoreFile = "restore-id"

// NoteRestore records that the data in home, which is datadir.HomePath, begins a new history. The member may have the ID
// of an earlier one, and its log does not always show that it differs from the archive of that member.
func NoteRestore(fs vfs.FS, home string) error {
	if err := writeFile(fs, fs.PathJoin(home, restoreFile), []byte(rand.Text())); err != nil {
		return err
	}
	return syncDir(fs, home)
}

// History returns Options.History for a member: the IDs of its restore and of its last repair.
func History(fs vfs.FS, dataDir, home string) (string, error) {
	restore, err := readFile(fs, fs.PathJoin(home, restoreFile))
	if err != nil {
		return "", err
	}
	repair, err := LastRepair(fs, dataDir)
	return string(restore) + repair, err
}

// readFile returns the content of a small file, or nothing if it is missing.
func readFile(fs vfs.FS, path string) ([]byte, error) {
	f, err := fs.Open(path)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, 4<<10))
	return b, errors.Join(err, f.Close())
}

// writeFile writes a small file under a temporary name, and renames it to path when it is complete.
func writeFile(fs vfs.FS, path string, content []byte) error {
	f, err := fs.Create(path+partSuffix, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err = f.Write(content); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, fs.Remove(path+partSuffix))
	}
	return fs.Rename(path+partSuffix, path)
}
