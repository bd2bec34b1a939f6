package store

import (
	"fmt"
	"slices"
	"strings"
)

// Inspect passes the identity and the applied record of the existing store in o.Dir to check, and returns the error of check. The record is
// zero if nothing was applied. A store without an identity is an error. If a damaged end of the manifest may be the cause, the error names it.
//
// Unlike Open, Inspect changes no data. Open deletes the files that the manifest does not name, and these are needed if the
// manifest itself is outdated.
func Inspect(o Options, check func(Identity, Applied) error) error {
	o.ReadOnly, o.skipRecords = true, true
	s, err := Open(o)
	if err != nil {
		return err
	}
	return Join(s.inspect(check), s.Close())
}

func (s *Store) inspect(check func(Identity, Applied) error) error {
	identity, ok, err := s.Identity()
	if err != nil {
		return err
	}
	if !ok {
		return s.blame(fmt.Errorf("store: %s has no identity", s.opts.Dir))
	}
	applied, _, err := s.Applied()
	if err != nil {
		return err
	}
	return s.blame(check(identity, applied))
}

// checkMarkers returns an error if the directory has a manifest, but lacks one of the engine's marker files. Some tools do not
// copy them, because they are empty. The engine's own error does not name them.
func (s *Store) checkMarkers() error {
	names, _ := s.opts.FS.List(s.opts.Dir) // after an error, the engine's error is enough
	has := func(prefix string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, prefix) })
	}
	for _, marker := range []string{"marker.manifest.", "marker.format-version."} {
		if has("MANIFEST-") && !has(marker) {
			return fmt.Errorf("the empty file %s* is missing", s.opts.FS.PathJoin(s.opts.Dir, marker))
		}
	}
	return nil
}
