package utl

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"etcd.alt/api/version"
	"etcd.alt/internal/convert"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/upstream"
)

// oldestUpstream and newestUpstream bound the versions of upstream's etcd that read converted data.
var (
	oldestUpstream = version.Number{Major: 3, Minor: 4}
	newestUpstream = version.Number{Major: 3, Minor: 7}
)

func (t *tool) migrateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "migrate",
		Short: "Convert the data directory of a stopped member: from upstream's etcd, or for it",
		Long: `Convert the data directory of a stopped member. Without --to-upstream, data of upstream's etcd becomes data
of this program, as at the start of etcd. With it, data of this program becomes data of upstream's etcd.
The old data stays in the directory. With --to-upstream, the new log is always in member/wal, even with --wal-dir.`,
		Args: cobra.NoArgs,
	}
	f := cmd.Flags()
	dir := f.String("data-dir", "", "data directory of the member (required)")
	log := f.String("wal-dir", "", "directory of the log, if the member has --wal-dir")
	back := f.Bool("to-upstream", false, "convert the data for upstream's etcd")
	target := f.String("target-version", "3.7", "version of upstream's etcd that will be started, with --to-upstream")
	f.Bool("force", false, "no effect: no data is lost")
	_ = cmd.MarkFlagRequired("data-dir")
	cmd.RunE = func(*cobra.Command, []string) error {
		n, ok := version.Parse(*target)
		if !ok || n.Less(oldestUpstream) || newestUpstream.Less(n) {
			return &failure{exitError, fmt.Errorf("--target-version %q is not supported: it is from %s to %s", *target, oldestUpstream.Short(), newestUpstream.Short())}
		}
		if !*back && n.Less(newestUpstream) {
			return &failure{exitError, fmt.Errorf("--target-version %s needs --to-upstream: without it, the data is converted for this program", *target)}
		}
		o := convert.Options{FS: vfs.Default, Path: *dir, Log: *log, Lock: upstream.Lock, Logger: t.log}
		migrate := func(o convert.Options) error { return convert.FromUpstream(cmd.Context(), o) }
		if *back {
			migrate = func(o convert.Options) error { return convert.ToUpstream(o, n.String()) }
		}
		before, err := os.ReadDir(*dir)
		if err != nil {
			return &failure{exitError, err}
		}
		t.warnOfOwner(*dir)
		if err := t.whenStopped(func() error { return migrate(o) }); err != nil {
			return &failure{exitError, err}
		}
		// Every conversion renames a directory, even a resumed one. Unchanged names mean that
		// nothing was converted.
		same := func(a, b fs.DirEntry) bool { return a.Name() == b.Name() }
		if after, err := os.ReadDir(*dir); err == nil && !*back && slices.EqualFunc(before, after, same) {
			if err := checkUnconverted(*dir, *log); err != nil {
				return &failure{exitError, err}
			}
			t.log.Info("nothing to convert: the data directory has no data of upstream's etcd", zap.String("data-dir", *dir))
		}
		return nil
	}
	return cmd
}

// checkUnconverted is called for a directory in which nothing was converted. It returns an error if the directory has data of
// upstream's etcd nevertheless.
func checkUnconverted(dir, log string) error {
	if _, err := os.Stat(filepath.Join(dir, "snap", "db")); err == nil {
		return fmt.Errorf("--data-dir %s has snap/db, as the folder member has: name the directory above it", dir)
	}
	return datadir.RefuseUpstream(vfs.Default, dir, log)
}
