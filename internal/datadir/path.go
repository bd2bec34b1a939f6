package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// CheckPath returns an error if an operator's path of a directory would not lead where it seems to: if it is a symbolic link without
// a target, or if it has two meanings. It changes nothing, and ignores the errors that a use of the path reports well. A link may
// lead into the data directory dataDir, which the caller creates first.
func CheckPath(path, dataDir string) error {
	clean := filepath.Clean(path)
	if target, err := os.Readlink(clean); err == nil {
		if _, err := os.Stat(clean); os.IsNotExist(err) && !leadsInto(clean, target, dataDir) {
			return fmt.Errorf("%s is a symbolic link to %s, which does not exist", path, target)
		}
	}
	if !leavesLink(path) {
		return nil
	}
	// Earlier releases have used the cleaned path if it existed.
	if _, err := os.Stat(clean); err == nil && (hasContent(clean) || !hasContent(path)) {
		return nil
	}
	return fmt.Errorf("%s has \"..\" after a symbolic link, so it is not the same as %s: give a path without \"..\"", path, clean)
}

// leadsInto reports whether the target of a symbolic link names dir, or a path below it.
func leadsInto(link, target, dir string) bool {
	if !filepath.IsAbs(target) {
		target = filepath.Join(filepath.Dir(link), target)
	}
	target, errTarget := filepath.Abs(target)
	dir, errDir := filepath.Abs(dir)
	below, err := filepath.Rel(dir, target)
	return errors.Join(errTarget, errDir, err) == nil && filepath.IsLocal(below)
}

// hasContent reports whether a directory has more than a new file system.
func hasContent(dir string) bool {
	entries, _ := os.ReadDir(dir) // a later use reports the error
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != "lost+found" })
}

// leavesLink reports whether the operating system resolves the elements ".." of a path differently than filepath.Clean does.
func leavesLink(path string) bool {
	end := strings.LastIndex(path+"/", "/../")
	if end < 0 {
		return false
	}
	head := path[:end+len("/..")]
	resolved, err := os.Stat(head)
	if err != nil {
		return false
	}
	cleaned, err := os.Stat(filepath.Clean(head))
	return err != nil || !os.SameFile(resolved, cleaned)
}
