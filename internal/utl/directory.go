package utl

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// lostAndFound is a directory at the root of a volume. It belongs to the file system.
const lostAndFound = "lost+found"

// content lists a directory, without lostAndFound. An absent directory has no content.
func content(dir string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(filepath.Clean(dir)) // "absent/.." does not exist, but paths joined to it do
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.IsDir() && e.Name() == lostAndFound }), err
}

// clean deletes the files of a failed command from a directory that had no content before. The names in keep stay.
func clean(dir string, keep ...string) error {
	if dir == "" {
		return nil
	}
	entries, err := content(dir)
	for _, e := range entries {
		if !slices.Contains(keep, e.Name()) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// absent returns those of dirs and their parents that do not exist. Each directory comes before its parent.
func absent(dirs ...string) (paths []string) {
	for _, dir := range dirs {
		for dir = filepath.Clean(dir); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
			if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
				break
			}
			paths = append(paths, dir)
		}
	}
	return paths
}
