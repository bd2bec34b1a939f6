package utl

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/archive"
	"etcd.alt/internal/backup"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/peerurl"
	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
)

// restore has the flags of snapshot restore.
type restore struct {
	dataDir, walDir string
	cluster         peerurl.Cluster
	advertised      string
	skipHash        bool
	archive, time   string
	revision        int64
	options         backup.Options
}

func (t *tool) restoreCommand() *cobra.Command {
	r := &restore{}
	cmd := &cobra.Command{
		Use:   "restore <filename> | --archive <directory>",
		Short: "Make the data directory of a member of a new cluster from a snapshot, or from an archive",
	}
	f := cmd.Flags()
	f.StringVar(&r.cluster.Name, "name", "default", "name of this member")
	f.StringVar(&r.dataDir, "data-dir", "", "data directory to make (default: the name with .etcd)")
	f.StringVar(&r.walDir, "wal-dir", "", "directory of the log (default: in the data directory)")
	f.StringVar(&r.cluster.Initial, "initial-cluster", "default=http://localhost:2380", "names and peer URLs of all members, as for etcd")
	f.StringVar(&r.cluster.Token, "initial-cluster-token", "etcd-cluster", "token of the new cluster; all members need the same")
	f.StringVar(&r.advertised, "initial-advertise-peer-urls", "http://localhost:2380", "peer URLs of this member")
	f.BoolVar(&r.skipHash, "skip-hash-check", false, "take a file without a hash, which was copied from a data directory, or with a wrong one")
	f.Uint64("initial-memory-map-size", 10<<30, "no effect: no file is mapped")
	f.Uint64Var(&r.options.BumpRevision, "bump-revision", 0, "add this to the revision; needs --mark-compacted")
	f.BoolVar(&r.options.MarkCompacted, "mark-compacted", false, "make the restored revision the compacted one, so that watches begin anew; needs --bump-revision")
	f.StringVar(&r.archive, "archive", "", "directory of an archive (etcd --archive-dir), in place of a file")
	f.Int64Var(&r.revision, "revision", 0, "with --archive: restore this revision")
	f.StringVar(&r.time, "time", "", "with --archive: restore the state at this time, such as 2026-01-31T14:00:00Z")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case r.archive == "" && (cmd.Flags().Changed("revision") || cmd.Flags().Changed("time")):
			return &failure{exitArguments, errors.New("--revision and --time need --archive: a file has one state")}
		case r.archive != "" && len(args) > 0:
			return &failure{exitArguments, errors.New("give either a file or --archive")}
		case r.archive != "":
			if err := r.check(cmd.Context()); err != nil {
				return err
			}
			return t.restoreArchive(r)
		}
		path, err := file(cmd, args)
		if err != nil {
			return err
		}
		if err := r.check(cmd.Context()); err != nil {
			return err
		}
		return t.restore(path, r)
	}
	return cmd
}

// check validates the flags, fills in defaults, and derives the members from --initial-cluster.
func (r *restore) check(ctx context.Context) error {
	if (r.options.BumpRevision > 0) != r.options.MarkCompacted {
		return &failure{exitArguments, errors.New("--mark-compacted and --bump-revision must be given together: the first needs a revision above 0 to add")}
	}
	if r.dataDir == "" {
		r.dataDir = r.cluster.Name + ".etcd"
	}
	var err error
	if r.cluster.Advertised, err = peerurl.Parse(r.advertised); err != nil {
		return &failure{exitError, fmt.Errorf("--initial-advertise-peer-urls %q: %w", r.advertised, err)}
	}
	if r.options.Members, _, err = r.cluster.Members(ctx); err != nil {
		return &failure{exitError, err}
	}
	for flag, dir := range map[string]string{"data-dir": r.dataDir, "wal-dir": r.walDir} {
		if dir == "" {
			continue
		}
		if err := datadir.CheckPath(dir, r.dataDir); err != nil {
			return &failure{exitError, fmt.Errorf("--%s: %w", flag, err)}
		}
		if err := r.checkEmpty(dir); err != nil {
			return &failure{exitError, fmt.Errorf("--%s %q is not empty or could not be read: %w", flag, dir, err)}
		}
	}
	return nil
}

// checkEmpty returns an error unless dir is known to have no data.
func (r *restore) checkEmpty(dir string) error {
	names, err := content(dir)
	// Scripts move only the directory "member" away. These files may stay then, and have no data.
	names = slices.DeleteFunc(names, func(e fs.DirEntry) bool {
		return dir == r.dataDir && e.Type().IsRegular() && slices.Contains([]string{datadir.LockFile, datadir.ReserveFile, archive.RepairFile}, e.Name())
	})
	if len(names) > 0 {
		return fmt.Errorf("it contains %q", names[0].Name())
	}
	return err
}

// restore makes the data directory from a snapshot file.
func (t *tool) restore(path string, r *restore) error {
	file, err := open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	return t.logRestore(path, r, func(s *store.Store) (store.Applied, error) { return t.fill(r, s, file) })
}

// logRestore makes the data directory with r.make, and logs the start and the end. path names the source.
func (t *tool) logRestore(path string, r *restore, fill func(*store.Store) (store.Applied, error)) error {
	fields := []zap.Field{zap.String("path", path), zap.String("data-dir", r.dataDir), zap.String("wal-dir", datadir.LogPath(vfs.Default, r.dataDir, r.walDir))}
	t.log.Info("restoring snapshot", fields...)
	t.warnOfOwner(r.dataDir)
	if err := r.make(fill); err != nil {
		return &failure{exitError, err}
	}
	t.log.Info("restored snapshot", fields...)
	return nil
}

// fill checks the hash of a snapshot file and the free space, and writes the state of the file into s.
func (t *tool) fill(r *restore, s *store.Store, file *backup.File) (store.Applied, error) {
	if !r.skipHash {
		if err := file.Verify(); errors.Is(err, backup.ErrNoHash) {
			return store.Applied{}, fmt.Errorf("%w: give --skip-hash-check to restore it", err)
		} else if err != nil {
			return store.Applied{}, err
		}
	}
	if err := file.RequireRoom(r.dataDir); err != nil {
		return store.Applied{}, err
	}
	if err := t.warnOfAlarms(file); err != nil {
		return store.Applied{}, err
	}
	return file.Restore(s, r.options)
}

// warnOfAlarms logs the alarms that were raised when a snapshot was saved.
func (t *tool) warnOfAlarms(f *backup.File) error {
	alarms, err := f.Alarms()
	for _, a := range alarms {
		text := "the snapshot has an alarm: the restored cluster refuses puts until etcdctl alarm disarm"
		if a.Type == etcdserverpb.AlarmType_CORRUPT {
			text += "; if the snapshot is from this member, its data may be wrong"
		}
		t.log.Warn(text, zap.Stringer("alarm", a.Type), zap.String("member-id", fmt.Sprintf("%x", a.MemberID)))
	}
	return err
}

// make creates the data directory. If another process has put data there since r.check ran, make
// fails and leaves that data in place.
//
// While fill runs, the directory is locked and marked as unfinished. All slow work belongs into fill: if the process is
// killed before the mark exists, a member would start on the directory as a new, empty cluster.
func (r *restore) make(fill func(*store.Store) (store.Applied, error)) error {
	_, self, err := r.cluster.Members(context.Background())
	if err != nil {
		return err
	}
	made := absent(r.dataDir, r.walDir)
	var begun, empty bool
	d, err := datadir.Open(datadir.Options{
		FS: vfs.Default, Path: r.dataDir, Log: r.walDir,
		WAL: wal.Options{Salt: rand.Uint64()},
		Begin: func() (datadir.Beginning, error) {
			begun = r.checkEmpty(r.dataDir) == nil // it is locked now, so later files are those of this restore
			return datadir.Beginning{Self: self.ID, Members: r.options.Members, Fill: func(s *store.Store) (store.Applied, error) {
				empty = true // the bootstrap has found no data in either directory
				if err := archive.NoteRestore(datadir.Private(vfs.Default), datadir.HomePath(vfs.Default, r.dataDir)); err != nil {
					return store.Applied{}, err
				}
				return fill(s)
			}}, nil
		},
	})
	if err == nil {
		err = errors.Join(d.Log.Close(), d.Close())
	}
	switch {
	case !empty && err == nil:
		return fmt.Errorf("--data-dir %q is not empty any more: another process has made data there", r.dataDir)
	case empty && err != nil:
		err = errors.Join(err, clean(r.walDir))
	case begun && err != nil: // no store was opened, so no log was written
	default:
		return err
	}
	err = errors.Join(err, clean(r.dataDir, archive.RepairFile)) // that file belongs to a member that may be moved back
	for _, dir := range made {
		_ = os.Remove(dir) // it may be gone, or have files of another process
	}
	return err
}
