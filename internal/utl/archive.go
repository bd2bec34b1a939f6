package utl

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"etcd.alt/internal/archive"
)

// fromArchive writes a snapshot file of the archived state at --revision or --time. The file is in a temporary
// directory beside the data directory. The caller deletes that temporary directory.
func (t *tool) fromArchive(r *restore) (path string, err error) {
	moment, err := r.moment()
	if err != nil {
		return "", &failure{exitArguments, err}
	}
	dir, err := memberArchive(r.archive)
	if err != nil {
		return "", &failure{exitError, err}
	}
	beside := filepath.Dir(r.dataDir)
	if err := os.MkdirAll(beside, 0o700); err != nil {
		return "", &failure{exitError, err}
	}
	scratch, err := os.MkdirTemp(beside, "restoring-*")
	if err != nil {
		return "", &failure{exitError, err}
	}
	defer func() {
		if err != nil {
			err = &failure{exitError, errors.Join(err, os.RemoveAll(scratch))}
		}
	}()
	out, err := os.Create(filepath.Join(scratch, "snapshot.db"))
	if err != nil {
		return "", err
	}
	t.log.Info("reading the archive", zap.String("dir", dir), zap.Stringer("moment", moment))
	got, err := archive.Restore(vfs.Default, dir, moment, filepath.Join(scratch, "store"), out)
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
	if (r.revision > 0) == (r.time != "") {
		return m, errors.New("--archive needs either --revision or --time")
	}
	m.Revision = r.revision
	if r.time != "" {
		if m.Time, err = time.Parse(time.RFC3339, r.time); err != nil {
			return m, fmt.Errorf("--time %q is not of the form 2006-01-02T15:04:05Z: %w", r.time, err)
		}
	}
	return m, nil
}

// memberArchive returns the archive directory of one member: dir if it contains files, otherwise its only subdirectory.
func memberArchive(dir string) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}
	var members []string
	for _, e := range entries {
		if !e.IsDir() {
			return dir, nil
		}
		members = append(members, filepath.Join(dir, e.Name()))
	}
	switch len(members) {
	case 0:
		return "", fmt.Errorf("--archive %s is empty", dir)
	case 1:
		return members[0], nil
	}
	var list strings.Builder
	for _, member := range members {
		list.WriteString("\n  " + member)
		if since := archivedSince(member); !since.IsZero() {
			list.WriteString(", since " + since.UTC().Format(time.RFC3339))
		}
	}
	return "", fmt.Errorf("--archive %s has %d archives: name one of them%s", dir, len(members), &list)
}

// archivedSince returns the time of the oldest base snapshot in the archive of a member, or the zero time if there is
// none. It reads only the file names.
func archivedSince(dir string) (oldest time.Time) {
	entries, _ := os.ReadDir(dir) // a restore of this archive reports the error
	for _, e := range entries {
		var index, revision, seconds int64
		if n, _ := fmt.Sscanf(e.Name(), "base-%x-%d-%d.db", &index, &revision, &seconds); n < 3 || filepath.Ext(e.Name()) != ".db" {
			continue // not a base snapshot, or an incomplete one
		}
		if made := time.Unix(seconds, 0); oldest.IsZero() || made.Before(oldest) {
			oldest = made
		}
	}
	return oldest
}
