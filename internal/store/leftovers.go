package store

import (
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"etcd.alt/internal/segment"
)

// removeUnfinished deletes the segments that a crash has left unfinished. They may have filled the disk, and the engine
// needs space to open.
func (s *Store) removeUnfinished() error {
	names, _ := s.opts.FS.List(s.opts.Dir) // the directory may not exist yet; the engine reports other errors
	names = slices.DeleteFunc(names, func(name string) bool { return !segment.IsUnfinished(name) })
	if len(names) == 0 || s.opts.ReadOnly {
		return nil
	}
	lock, err := pebble.LockDirectory(s.opts.Dir, s.opts.FS)
	if err != nil {
		return err
	}
	for _, name := range names {
		err = errors.Join(err, s.opts.FS.Remove(s.opts.FS.PathJoin(s.opts.Dir, name)))
	}
	return errors.Join(err, lock.Close())
}

// openBytes is the free space below which the engine may fail to open. It writes a new manifest and its options.
const openBytes = 4 << 20

// removeReplaced deletes the replaced segments that a crash has left, if the disk is too full to open the engine. Only the
// engine knows whether the other segments have all needed records, so removeReplaced opens the store for reading.
func (s *Store) removeReplaced() {
	if s.opts.ReadOnly {
		return
	}
	if usage, err := s.opts.FS.GetDiskUsage(s.opts.Dir); err != nil || usage.AvailBytes >= openBytes {
		return
	}
	o := s.opts
	o.ReadOnly, o.deleteUnused, o.OnFatal = true, true, nil
	if reader, err := Open(o); err == nil { // the caller's own open reports errors
		_ = reader.Close()
	}
}
