package utl

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"etcd.alt/internal/archive"
	"etcd.alt/internal/backup"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/store"
)

// restoreArchive makes the data directory from the archived state at --revision or --time. The state is rebuilt in a
// temporary directory inside the data directory, which is the only place known to be writable and meant for the data.
func (t *tool) restoreArchive(r *restore) error {
	moment, err := r.moment()
	if err != nil {
		return &failure{exitArguments, err}
	}
	dir, err := memberArchive(r.archive)
	if err != nil {
		return &failure{exitError, err}
	}
	return t.logRestore(dir, r, func(s *store.Store) (a store.Applied, err error) {
		scratch, err := os.MkdirTemp(r.dataDir, "restoring-*")
		if err != nil {
			return a, err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
		path, err := t.fromArchive(dir, moment, scratch)
		if err != nil {
			return a, err
		}
		file, err := backup.Open(vfs.Default, path)
		if err != nil {
			return a, err
		}
		defer file.Close()
		return t.fill(r, s, file)
	})
}

// fromArchive writes the state of the archive in dir at a moment as a snapshot file in scratch, and returns its path.
func (t *tool) fromArchive(dir string, moment archive.Moment, scratch string) (path string, err error) {
	out, err := os.Create(filepath.Join(scratch, "snapshot.db"))
	if err != nil {
		return "", err
	}
	t.log.Info("reading the archive", zap.String("dir", dir), zap.Stringer("moment", moment))
	got, err := archive.Restore(datadir.Private(vfs.Default), dir, moment, filepath.Join(scratch, "store"), out)
	if err = errors.Join(err, out.Close()); err != nil {
		return "", err
	}
	t.log.Info("found the state in the archive", zap.Int64("revision", got.Revision), zap.Uint64("index", got.Index), zap.Time("last-change", got.Time))
	if got.Unread != "" {
		t.log.Warn("the archive may have had later changes: " + got.Unread)
	}
	if got.SetBack {
		t.log.Warn("the clock of the member was set back: later states have this time, too; restore them with --revision", zap.Stringer("time", moment))
	}
	if got.Repeated {
		t.log.Warn("the clock of the member was set back: earlier states have this time, too; restore them with --revision", zap.Stringer("time", moment))
	}
	if got.Ahead {
		t.log.Warn("the restored state may lack changes: the next one is dated in the future; restore it with --revision, or with a later --time", zap.Int64("revision", got.Revision))
	}
	if got.BeforeSetBack > 0 {
		t.log.Warn("the clock of the member was set back: the restored state may have later changes; omit them with --revision", zap.Int64("revision-before", got.BeforeSetBack))
	}
	if u := got.Unknown; u != nil {
		fields := []zap.Field{zap.Time("from-time", u.From.UTC()), zap.Time("to-time", u.To.UTC())}
		if u.Revision > got.Revision {
			fields = append(fields, zap.Int64("from-revision", got.Revision+1), zap.Int64("to-revision", u.Revision))
		}
		t.log.Warn("the restored state may lack changes: they were archived after a restart, and their times are unknown; restore them with --revision, or with to-time as --time", fields...)
	}
	return out.Name(), nil
}

// moment reads --revision and --time.
func (r *restore) moment() (m archive.Moment, err error) {
	if r.revision < 0 {
		return m, fmt.Errorf("--revision %d is negative", r.revision)
	}
	if (r.revision > 0) == (r.time != "") {
		return m, errors.New("--archive needs either --revision or --time")
	}
	m.Revision, m.Now = r.revision, time.Now()
	if r.time != "" {
		if m.Time, err = time.Parse(time.RFC3339, r.time); err != nil {
			return m, fmt.Errorf("--time %q is not of the form 2006-01-02T15:04:05Z: %w", r.time, err)
		}
	}
	return m, nil
}

// memberArchive returns the archive directory of one member: dir or its only subdirectory with the files of an archive.
// Other entries, such as lost+found, are ignored.
func memberArchive(dir string) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil || slices.ContainsFunc(entries, isArchiveFile) {
		return dir, err
	}
	var members []string
	for _, e := range entries {
		if !e.IsDir() || e.Name() == lostAndFound {
			continue
		}
		// A directory that cannot be read may be an archive.
		path := filepath.Join(dir, e.Name())
		if files, err := os.ReadDir(path); err != nil || slices.ContainsFunc(files, isArchiveFile) {
			members = append(members, path)
		}
	}
	switch len(members) {
	case 0:
		return "", fmt.Errorf("--archive %s is empty, or has no files of an archive", dir)
	case 1:
		return members[0], nil
	}
	var list strings.Builder
	for _, member := range members {
		list.WriteString("\n  " + member)
		if made := baseTimes(member); len(made) > 0 {
			fmt.Fprintf(&list, ", since %s, last snapshot %s", made[0].Format(time.RFC3339), made[len(made)-1].Format(time.RFC3339))
		}
	}
	return "", fmt.Errorf("--archive %s has %d archives: name one of them%s", dir, len(members), &list)
}

// isArchiveFile reports whether e has the name of a base or of a file of entries.
func isArchiveFile(e os.DirEntry) bool {
	return !e.IsDir() && (strings.HasPrefix(e.Name(), "base-") || strings.HasPrefix(e.Name(), "entries-"))
}

// baseTimes returns the times of the base snapshots in the archive of a member, in ascending order. It reads only the file names.
func baseTimes(dir string) (made []time.Time) {
	entries, _ := os.ReadDir(dir) // a restore of this archive reports the error
	for _, e := range entries {
		var index, revision, seconds int64
		if n, _ := fmt.Sscanf(e.Name(), "base-%x-%d-%d.db", &index, &revision, &seconds); n < 3 || filepath.Ext(e.Name()) != ".db" {
			continue // not a base snapshot, or an incomplete one
		}
		made = append(made, time.Unix(seconds, 0).UTC())
	}
	slices.SortFunc(made, time.Time.Compare)
	return made
}
