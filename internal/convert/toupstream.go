package convert

import (
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"math/rand/v2"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/api/version"
	"etcd.alt/internal/backup"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/space/free"
	"etcd.alt/internal/store"
	"etcd.alt/internal/upstream"
	"etcd.alt/internal/wal"
)

// ToUpstream converts the data of a stopped member of this program for a version of upstream's etcd, such as
// "3.7.0". The member keeps its ID, its cluster, its state, and the log entries that it has not applied yet.
// If there are such entries, target must be version.Storage. The old files stay in the directory, under a
// name that is logged. The new raft log is written into the data directory, even if the old one was in
// --wal-dir.
func ToUpstream(o Options, target string) error {
	c := newConversion(o)
	if err := c.resume(); err != nil {
		return err
	}
	if theirs, err := c.theirs(); err != nil {
		return err
	} else if theirs {
		return c.checkConverted(target)
	}
	if err := c.refuseMounts(); err != nil {
		return err
	}
	// No other process may change the old or the new data before the switch.
	return c.locked(func() error { return c.toUpstream(target) })
}

// checkConverted is called for data of upstream's etcd. It returns an error if the version target would refuse that data.
func (c *conversion) checkConverted(target string) error {
	file, err := backup.Open(c.FS, c.path(memberDir, databaseFile))
	if err != nil {
		return err
	}
	text, err := file.ClusterVersion()
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	found, _ := version.Parse(text) // a cluster that has not agreed on a version has none
	if wanted, _ := version.Parse(target); wanted.Less(found) {
		return fmt.Errorf("--data-dir %s has data of upstream's etcd %s, which %s refuses: run etcdutl migrate without --to-upstream and --target-version, and then repeat this command",
			c.Path, found.Short(), wanted.Short())
	}
	c.Logger.Info("the data directory has data of upstream's etcd", zap.String("data-dir", c.Path))
	return nil
}

// toUpstream converts the data and puts the result in force. The data directory must be locked.
func (c *conversion) toUpstream(target string) error {
	d, err := datadir.Open(datadir.Options{
		FS: c.FS, Path: c.Path, Log: c.Log, WAL: wal.Options{Salt: rand.Uint64()}, CallerHasLock: true,
		KeptEntries: 1, // applied entries are not needed
		Begin: func() (datadir.Beginning, error) {
			return datadir.Beginning{}, fmt.Errorf("there is no data of this program: %s is missing", c.path(memberDir, currentFile))
		},
	})
	if err != nil {
		return err
	}
	began := time.Now()
	c.Logger.Info("converting the data for upstream's etcd", zap.String("data-dir", c.Path), zap.String("version", target))
	err = c.writeUpstream(d, target)
	if err = store.Join(err, d.Log.Close(), d.Close()); err != nil {
		return errors.Join(err, c.FS.RemoveAll(c.path(makingDir)))
	}
	c.Logger.Info("converted the data for upstream's etcd", zap.Duration("took", time.Since(began)))
	if err := c.removeReserve(); err != nil {
		return err
	}
	if err := c.switchOver(io.NopCloser(nil)); err != nil { // the data has no database of upstream
		return err
	}
	if c.Log != "" {
		c.Logger.Warn("the new log is not in --wal-dir: start upstream's etcd without that flag, or replace the files there with those of the new log",
			zap.String("wal-dir", c.Log), zap.String("new-log", c.path(memberDir, "wal")))
	}
	return nil
}

// removeReserve deletes the file that reserves disk space for a member of this program.
func (c *conversion) removeReserve() error {
	if err := c.FS.Remove(datadir.ReservePath(c.FS, c.Path)); !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	return nil
}

// writeUpstream writes upstream's directory "member": a database, a snapshot with the members, and a log with the later
// entries.
func (c *conversion) writeUpstream(d *datadir.Data, target string) error {
	if d.Applied.Index == 0 { // the members are only in the log, and neither program would start with such a database
		return errors.New("the store has no applied entry: start the member once more, and stop it with SIGTERM")
	}
	r := d.Recovered
	entries, err := tailForUpstream(r.Entries[d.Applied.Index-r.Prev.Index:], target)
	if err != nil {
		return err
	}
	snap, log := c.path(makingDir, memberDir, "snap"), c.path(makingDir, memberDir, "wal")
	if err := errors.Join(c.FS.RemoveAll(c.path(makingDir)), c.FS.RemoveAll(c.path(completeDir))); err != nil {
		return err
	}
	for _, dir := range []string{snap, log} {
		if err := c.FS.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	file, err := backup.NewFor(context.Background(), d.Store(), target)
	if err != nil {
		return err
	}
	if err := free.Require(c.Path, file.Bytes()); err != nil {
		return err
	}
	if err := c.writeFile(c.FS.PathJoin(snap, "db"), file.WriteDatabase); err != nil {
		return err
	}
	at := &raftpb.SnapshotMetadata{Index: &d.Applied.Index, Term: &d.Applied.Term, ConfState: d.Applied.ConfState}
	if err := upstream.WriteSnapshot(c.FS, snap, file.Members(), at); err != nil {
		return err
	}
	if len(entries) > 0 {
		c.Logger.Warn("the last entries are only in member/wal: a member applies them at its start, but member/snap/db alone lacks their writes",
			zap.Int("log-entries", len(entries)))
	}
	// After a power cut, the log's commit index may be below the applied index. Upstream ignores a snapshot above the commit
	// index.
	r.HardState.Commit = new(max(r.HardState.GetCommit(), d.Applied.Index))
	if err := upstream.WriteLog(c.FS, log, &upstream.Log{ClusterID: d.Identity.ClusterID, MemberID: d.Identity.MemberID, Entries: entries, HardState: r.HardState}, at); err != nil {
		return err
	}
	for _, dir := range []string{log, snap, c.path(makingDir, memberDir), c.path(makingDir)} {
		if err := c.syncDir(dir); err != nil {
			return err
		}
	}
	return nil
}
