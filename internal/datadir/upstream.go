package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/wal"
)

// upstreamSegment matches the names of the files of upstream's log.
var upstreamSegment = regexp.MustCompile(`^[0-9a-f]{16}-[0-9a-f]{16}\.wal$`)

// upstreamStore is where upstream keeps its keys, below homeDir.
const upstreamStore = "snap"

// RefuseUpstream returns the error that Open would return because of files of upstream's etcd. It changes nothing.
func RefuseUpstream(disk vfs.FS, path, log string) error {
	return directoryAt(disk, path, log).refuseUpstream()
}

// refuseUpstream returns an error if the data directory holds data of upstream etcd, or if --wal-dir holds only
// upstream's log.
//
// If the data directory also holds this program's data, upstream's store causes a warning instead. Upstream, when
// started on that data, creates no cluster and leaves only an empty store.
//
// Upstream's log beside that data is an error, because it may have newer writes. A rollback by copying leaves such a log. So does a
// start of upstream on the layout of this program's first release (see released.go).
func (d *directory) refuseUpstream() error {
	foreign, err := d.upstreamLog(d.fs.PathJoin(d.home, logDir))
	if err != nil {
		return err
	}
	store, err := d.exists(d.upstreamDatabase())
	if err != nil {
		return err
	}
	store = store && !HasPlaceholder(d.fs, d.path)
	ours, err := d.exists(d.file(currentFile))
	if err != nil {
		return err
	}
	released, err := d.exists(d.fs.PathJoin(d.path, currentFile))
	if err != nil {
		return err
	}
	switch {
	case ours && foreign:
		return fmt.Errorf("--data-dir %[1]s holds data of this program and a log of upstream etcd, and either may be newer: "+
			"to convert the data of upstream etcd, move %[2]s/%[3]s away; to go on with the data of this program, move %[2]s/%[4]s/*-*.wal and %[2]s/%[5]s/* away",
			d.path, homeDir, currentFile, logDir, upstreamStore)
	case (ours || released) && store && !foreign:
		d.warnings = append(d.warnings, fmt.Sprintf("upstream etcd was started on --data-dir %s and has left files there, which are ignored: the files in %s/%s can be deleted",
			d.path, homeDir, upstreamStore))
	case released && foreign:
		return fmt.Errorf("--data-dir %[1]s holds data of this program (%[2]s, %[3]s*, %[4]s/) and, in %[5]s/, a cluster of upstream etcd that was begun beside it: "+
			"move %[5]s/ away to go on with the data of this program, or move the others away to go on with upstream etcd",
			d.path, currentFile, storePrefix, releasedLog, homeDir)
	case foreign && !store:
		return fmt.Errorf("--data-dir %s holds data of upstream etcd (%s/), but its database %s is missing: copy the whole directory of the member",
			d.path, homeDir, d.upstreamDatabase())
	case store:
		return fmt.Errorf("--data-dir %s holds data of upstream etcd (%s/), and none of this program: "+
			"use upstream's tools on it, or convert it with etcdutl migrate --data-dir %[1]s", d.path, homeDir)
	}
	if d.inside {
		return nil
	}
	if foreign, err = d.upstreamLog(d.log); err != nil || !foreign {
		return err
	}
	if own, err := wal.Exists(d.fs, d.log); err != nil || own {
		return wrap(err)
	}
	return fmt.Errorf("--wal-dir %s holds a log of upstream etcd: to convert it, move its files to %s/%s in --data-dir, and start without --wal-dir", d.log, homeDir, logDir)
}

// upstreamLog reports whether dir has a file of upstream's log.
func (d *directory) upstreamLog(dir string) (bool, error) {
	names, err := d.list(dir)
	if slices.ContainsFunc(names, upstreamSegment.MatchString) {
		return true, nil
	}
	return false, err
}

// markUsed creates the directory upstreamStore. Without it, deployment scripts take the member for one
// without data, and some delete the data directory. The member does not need it, so a full disk must not prevent the start.
func (d *directory) markUsed() {
	there, err := d.exists(d.file(upstreamStore))
	if there {
		return
	}
	if err = errors.Join(err, d.fs.MkdirAll(d.file(upstreamStore), 0o700), d.syncDir(d.home)); err != nil {
		d.warnings = append(d.warnings, fmt.Sprintf("scripts may take --data-dir %s for empty: %v", d.path, err))
	}
}

// placeholder is the content of a file that stands in for upstream's database.
const placeholder = "This file is no database and NO BACKUP. It exists for scripts that look for it (--snap-db-placeholder).\n" +
	"Use etcdctl snapshot save for backups.\n"

func (d *directory) upstreamDatabase() string { return d.fs.PathJoin(d.home, upstreamStore, "db") }

// HasPlaceholder reports whether the file in the place of upstream's database is that of Options.Placeholder.
func HasPlaceholder(disk vfs.FS, dataDir string) bool {
	d := &directory{fs: disk, home: disk.PathJoin(dataDir, homeDir)}
	path := d.upstreamDatabase()
	if info, err := d.fs.Stat(path); err != nil || info.Size() != int64(len(placeholder)) {
		return false
	}
	content, _, err := d.read(path, int64(len(placeholder)))
	return err == nil && string(content) == placeholder
}

// writePlaceholder writes the placeholder, unless a file has its name. Like markUsed, it only warns of a failure.
func (d *directory) writePlaceholder() {
	there, err := d.exists(d.upstreamDatabase())
	if err == nil && !there {
		err = d.write(d.upstreamDatabase(), placeholder)
	}
	if err != nil {
		d.warnings = append(d.warnings, fmt.Sprintf("--snap-db-placeholder: scripts may take --data-dir %s for empty: %v", d.path, err))
	}
}

// elsewhereFile is kept in the default log directory while the log is in another one. It contains the path of the
// log. Its suffix keeps upstream's etcd from bootstrapping a cluster there: without --wal-dir, upstream would
// replace a directory that has no .wal file.
const elsewhereFile = "elsewhere.wal"

// markLog records the path of the log in elsewhereFile. If the log is in its usual place, it deletes that file.
func (d *directory) markLog() error {
	usual, noted := d.file(logDir), d.markedLog()
	mark := d.fs.PathJoin(usual, elsewhereFile)
	switch {
	case d.log == usual && noted != "":
		return wrap(d.fs.Remove(mark))
	case d.log == usual || d.log == noted:
		return nil
	}
	if err := d.fs.MkdirAll(usual, 0o700); err != nil {
		return wrap(err)
	}
	if err := d.syncDir(d.home); err != nil {
		return err
	}
	return d.write(mark, d.log+"\n")
}

// refuseSecondLog returns an error at the first start with another log directory, if the previous one has a different log. A restore
// with another --wal-dir, or with none, leaves that state. The log of the old cluster may fit the restored store, and would undo the restore.
func (d *directory) refuseSecondLog() error {
	marked := d.markedLog()
	previous := cmp.Or(marked, d.file(logDir))
	if d.log == previous {
		return nil
	}
	own, err := wal.Read(d.fs, previous)
	if err != nil {
		return nil // usually there is none
	}
	if marked != "" && (own.Len > 0 || own.HardState.GetTerm() > 1) {
		return nil // a member has run on that log. The data directory may be a copy of that member's, with a copy of the log
	}
	other, err := wal.Read(d.fs, d.log)
	if err != nil || own.Prev == other.Prev && own.Len == other.Len {
		return nil // wal.Open reports the error
	}
	return fmt.Errorf("--wal-dir %s and %s have different logs: after a restore with another --wal-dir or none, replace the files of the first by those of the second; otherwise delete the outdated log", d.log, previous)
}

// markedLog returns the path of the log at the last start, or "" if the log was in its usual place.
func (d *directory) markedLog() string {
	_, path, err := d.note(d.fs.PathJoin(d.file(logDir), elsewhereFile))
	if err != nil {
		return "" // the usual place is assumed, and the next start writes the file again
	}
	return path
}
