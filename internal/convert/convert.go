// Package convert converts the data directories of upstream's etcd for this program, and back.
package convert

import (
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"math"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/internal/backup"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/member"
	"etcd.alt/internal/store"
	"etcd.alt/internal/upstream"
	"etcd.alt/internal/wal"
)

// Options has the settings of a conversion.
type Options struct {
	FS vfs.FS
	// Path is the data directory, Log the value of --wal-dir.
	Path, Log string
	// Lock locks the database against a running member of upstream's etcd. If it is nil, no lock is taken.
	Lock   func(path string) (io.Closer, error)
	Logger *zap.Logger
}

// The names in the data directory. The new data is written to makingDir, which is renamed to completeDir when it is
// complete. The old data moves from memberDir to upstreamDir.
const (
	makingDir    = "converting"
	completeDir  = "converted"
	memberDir    = "member"
	upstreamDir  = "upstream-member"
	formerDir    = "former-member" // in place of upstreamDir, for data of this program
	currentFile  = "current"       // only data of this program has it
	databaseFile = "snap/db"
	asideFile    = "aside" // in completeDir: the name to which this conversion moves the old data
)

// FromUpstream converts the data that a member of upstream's etcd 3.4 or later has left in a data directory.
// The member keeps its ID, its cluster, its state, and the log entries that it has not applied yet. The old
// files stay in the directory, under a name that is logged. An interrupted conversion is repeated or
// completed. If there is no such data, FromUpstream only cleans up after interrupted conversions.
//
// If ctx ends while the keys are converted, FromUpstream returns an error with its cause, and the data is unchanged.
func FromUpstream(ctx context.Context, o Options) error {
	c := newConversion(o)
	if err := c.resume(); err != nil {
		return err
	}
	if theirs, err := c.theirs(); err != nil {
		return err
	} else if !theirs {
		return c.clean()
	}
	lock, err := c.lockDatabase()
	if err == nil {
		defer lock.Close()
		err = c.convert(ctx)
	}
	if ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
		return fmt.Errorf("the conversion of --data-dir %s was stopped; the data is unchanged: %w", o.Path, err)
	}
	if err != nil {
		return fmt.Errorf("--data-dir %s has data of upstream's etcd, which cannot be converted; it is unchanged: %w", o.Path, err)
	}
	return c.locked(func() error { return c.switchOver(lock) })
}

type conversion struct{ Options }

func newConversion(o Options) *conversion {
	o.FS = datadir.Private(o.FS)
	if samePath(o.Log, datadir.LogPath(o.FS, o.Path, "")) { // some deployment scripts name the default
		o.Log = ""
	}
	return &conversion{o}
}

// samePath reports whether a and b are spellings of one path. It follows no symbolic link, because a conversion moves the link
// and leaves its target.
func samePath(a, b string) bool {
	a, errA := filepath.Abs(a)
	b, errB := filepath.Abs(b)
	return errA == nil && errB == nil && a == b
}

// lockDatabase locks upstream's database against a member of upstream's etcd and against other conversions. If another
// process has the lock, the error wraps datadir.ErrInUse.
func (c *conversion) lockDatabase() (io.Closer, error) {
	if c.Lock == nil {
		return io.NopCloser(nil), nil
	}
	lock, err := c.Lock(c.path(memberDir, databaseFile))
	if errors.Is(err, upstream.ErrLocked) {
		return nil, fmt.Errorf("%s is %w: is upstream's etcd still running?", c.path(memberDir, databaseFile), datadir.ErrInUse)
	}
	return lock, err
}

// locked calls do with the data directory locked, or returns datadir.ErrInUse. The lock of the database is not enough
// for the switch, because another process cannot find the database once it was moved.
func (c *conversion) locked(do func() error) error {
	unlock, err := datadir.Lock(c.FS, c.Path)
	if err != nil {
		return err
	}
	return errors.Join(do(), unlock())
}

// resume calls finish if a conversion has left completeDir.
func (c *conversion) resume() error {
	if there, err := c.exists(c.path(completeDir)); err != nil || !there {
		return err
	}
	return c.locked(c.finish)
}

// finish completes a conversion if the old data was already moved aside. Otherwise the new data is not used, because a
// member may have changed the old data after the conversion. The data directory must be locked.
func (c *conversion) finish() error {
	ready, err := c.exists(c.path(completeDir, memberDir))
	if err != nil {
		return err
	}
	old, err := c.exists(c.path(memberDir))
	if err != nil {
		return err
	}
	switch {
	case ready && old:
		return c.checkUnmoved() // the method clean, or the next conversion, deletes the new data
	case ready:
		if err := c.checkMoved(); err != nil {
			return err
		}
		return c.install()
	case !old:
		if aside, err := c.recorded(); err != nil {
			return err
		} else if aside != "" {
			return fmt.Errorf("the converted data in %[1]s is gone: if %[3]s was deleted, delete %[1]s to begin without data; otherwise move %[2]s to %[3]s to repeat the conversion",
				c.path(completeDir), c.path(aside), c.path(memberDir))
		}
	}
	return c.FS.RemoveAll(c.path(completeDir))
}

// install puts the data of completeDir in force. It fails if that data is missing.
func (c *conversion) install() error {
	if err := c.rename(c.path(completeDir, memberDir), c.path(memberDir)); err != nil {
		return err
	}
	return c.FS.RemoveAll(c.path(completeDir))
}

// clean deletes the files that an interrupted ToUpstream has left. If another process has locked the
// directory, the files may be in use: clean keeps them and returns datadir.ErrInUse.
func (c *conversion) clean() error {
	var left []string
	for _, path := range []string{c.path(makingDir), c.path(completeDir)} {
		if there, err := c.exists(path); err != nil {
			return err
		} else if there {
			left = append(left, path)
		}
	}
	if len(left) == 0 {
		return nil
	}
	return c.locked(func() (err error) {
		if err := c.finish(); err != nil { // another process may have moved the old data since resume
			return err
		}
		for _, path := range left {
			c.Logger.Info("deleting the files of a conversion that was cut short", zap.String("path", path))
			err = errors.Join(err, c.FS.RemoveAll(path))
		}
		return err
	})
}

// recorded returns the content of asideFile, or "" if the file is missing.
func (c *conversion) recorded() (string, error) {
	f, err := c.FS.Open(c.path(completeDir, asideFile))
	if errors.Is(err, iofs.ErrNotExist) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	aside, err := io.ReadAll(f)
	return string(aside), errors.Join(err, f.Close())
}

// checkMoved returns an error unless the conversion that made completeDir has moved the old data aside.
func (c *conversion) checkMoved() error {
	dir, from, to := c.path(completeDir), c.path(completeDir, memberDir), c.path(memberDir)
	aside, err := c.recorded()
	if err != nil {
		return err
	}
	if aside == "" { // earlier versions did not record the name
		return fmt.Errorf("%[1]s has converted data that may be out of date: if %[3]s was deleted, delete %[1]s to begin without data; otherwise move %[2]s to %[3]s to use it",
			dir, from, to)
	}
	if moved, err := c.exists(c.path(aside)); err != nil || moved {
		return err
	}
	return fmt.Errorf("%[1]s has converted data, and the data that it was made from is gone: delete %[1]s to begin without data, or move %[2]s to %[3]s to use it",
		dir, from, to)
}

// checkUnmoved returns an error if the conversion that made completeDir has moved the old data aside. memberDir is then
// new: upstream's etcd has found none, and has begun without data.
func (c *conversion) checkUnmoved() error {
	aside, err := c.recorded()
	if err != nil || aside == "" {
		return err
	}
	if moved, err := c.exists(c.path(aside)); err != nil || !moved {
		return err
	}
	return fmt.Errorf("%[1]s was created after a conversion was cut short, and may lack the earlier data: move %[1]s away to finish the conversion; to keep it, delete %[2]s",
		c.path(memberDir), c.path(completeDir))
}

// theirs reports whether the directory has data of upstream's etcd, and none of this program.
func (c *conversion) theirs() (bool, error) {
	for _, current := range []string{c.path(currentFile), c.path(memberDir, currentFile)} {
		if ours, err := c.exists(current); err != nil || ours {
			return false, err
		}
	}
	there, err := c.exists(c.path(memberDir, databaseFile))
	return there && !datadir.HasPlaceholder(c.FS, c.Path), err
}

func (c *conversion) path(names ...string) string {
	return c.FS.PathJoin(append([]string{c.Path}, names...)...)
}

func (c *conversion) exists(path string) (bool, error) {
	_, err := c.FS.Stat(path)
	if errors.Is(err, iofs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// convert writes the new data to makingDir. The database must be locked.
func (c *conversion) convert(ctx context.Context) (err error) {
	if c.Log != "" {
		return fmt.Errorf("its log is in --wal-dir %s: stop, move the files of the log to %s, and start without --wal-dir", c.Log, c.path(memberDir, "wal"))
	}
	if theirs, err := c.theirs(); err != nil {
		return err
	} else if !theirs { // another conversion has moved the data before this one got the lock
		return datadir.ErrInUse
	}
	if err := c.refuseMounts(); err != nil {
		return err
	}
	making := c.path(makingDir)
	if err := errors.Join(c.FS.RemoveAll(making), c.FS.RemoveAll(c.path(completeDir))); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.FS.RemoveAll(making))
		}
	}()
	file, log, err := c.read()
	if err != nil {
		return err
	}
	defer file.Close()
	if err := file.RequireRoom(c.Path); err != nil {
		return err
	}
	enabled, err := file.AuthEnabled()
	if err != nil {
		return err
	}
	began := time.Now()
	c.Logger.Info("converting the data of upstream's etcd", zap.String("data-dir", c.Path), zap.Int64("database-bytes", file.Bytes()), zap.Int("log-entries", len(log.Entries)))
	if log.HasV2Keys(c.FS, c.path(memberDir, "snap")) {
		c.Logger.Warn("keys were written with the API v2; they are not converted, and stay only in the old data")
	}
	fill := func(to *store.Store) (store.Applied, error) {
		var term uint64
		a, err := file.Convert(ctx, to, func(v *member.View) (err error) {
			if err := c.correctMembers(v, file, log); err != nil {
				return err
			}
			if err := checkTail(v, enabled, log.Entries); err != nil {
				return err
			}
			term, err = appliedTerm(file, v.Version, log)
			return err
		})
		a.Term = term
		return a, err
	}
	d, err := datadir.Open(datadir.Options{
		FS: c.FS, Path: making, WAL: wal.Options{Salt: rand.Uint64()},
		Begin: func() (datadir.Beginning, error) {
			return datadir.Beginning{Self: log.MemberID, ClusterID: log.ClusterID, Fill: fill, Entries: log.Entries, HardState: log.HardState}, nil
		},
	})
	if err != nil {
		return err
	}
	if err := errors.Join(d.Log.Close(), d.Close()); err != nil {
		return err
	}
	c.Logger.Info("converted the data of upstream's etcd", zap.Duration("took", time.Since(began)))
	return nil
}

// appliedTerm returns the term of the last entry of a database. It fails if the term is unknown: with too low a term,
// the member would vote for candidates that lack acknowledged writes.
//
// Upstream 3.4 does not update the term in the database. That term is missing, or left from an earlier index or
// another cluster. If the log has not committed the entry, a later leader may have replaced it. No term of this cluster is
// above that of the HardState.
func appliedTerm(file *backup.File, clusterVersion string, log *upstream.Log) (uint64, error) {
	index, err := file.Index()
	if err != nil {
		return 0, err
	}
	term, err := file.Term()
	if err != nil {
		return 0, err
	}
	implausible := term == 0 || term > log.HardState.GetTerm()
	switch {
	case log.Term == 0 && (implausible || clusterVersion < "3.5"):
		return 0, fmt.Errorf("the log lacks entry %d, the last one of the database: if this is a copy, copy %s/wal again; "+
			"after a power cut, %s (repeat the put until it succeeds)", index, memberDir, advice)
	case log.Term != 0 && (implausible || term < log.Term || log.Committed >= index):
		return log.Term, nil
	}
	return term, nil
}

// correctMembers makes the members of a database agree with its log; see member.View.Follow.
func (c *conversion) correctMembers(v *member.View, file *backup.File, log *upstream.Log) error {
	applied, err := file.Index()
	if err != nil || log.Term == 0 { // after a crash the log may lack the last applied entries
		return err
	}
	conf, err := log.Configuration(c.FS, c.path(memberDir, "snap"), applied, v.Removed)
	if conf == nil {
		return err
	}
	// After a restore, the database has a member only once that member has run.
	for _, id := range conf.GetVoters() {
		stored := slices.ContainsFunc(v.Members, func(m member.Member) bool { return m.ID == id })
		if m, ok := log.Added(id); ok && !stored {
			v.Members = append(v.Members, m)
		}
	}
	corrected, err := v.Follow(conf)
	for _, id := range corrected {
		c.Logger.Warn("the database disagrees with the log about a member; following the log", zap.String("member-id", fmt.Sprintf("%x", id)))
	}
	return err
}

// read opens the database, and reads the entries that were not applied to it.
func (c *conversion) read() (*backup.File, *upstream.Log, error) {
	file, err := backup.Open(c.FS, c.path(memberDir, databaseFile))
	if err != nil {
		return nil, nil, err
	}
	log, err := c.readLog(&file)
	if err != nil {
		return nil, nil, errors.Join(err, file.Close())
	}
	return file, log, nil
}

// readLog reads the log entries that follow a database. If the member stopped before it installed a database received
// from the leader, that database replaces *file.
func (c *conversion) readLog(file **backup.File) (*upstream.Log, error) {
	dir := c.path(memberDir, "wal")
	index, err := (*file).Index()
	if err != nil {
		return nil, err
	}
	log, err := upstream.ReadLog(c.FS, dir, index)
	if err != nil { // the entries may continue after a received database
		var damage error
		if log, damage = upstream.ReadLog(c.FS, dir, math.MaxUint64); damage != nil {
			return nil, damage
		}
	}
	if log.Snapshot > index {
		if index, err = c.openReceived(file, index, log.Snapshot); err != nil {
			return nil, err
		}
		log, err = upstream.ReadLog(c.FS, dir, index)
	}
	if err != nil {
		return nil, err
	}
	h := log.HardState
	// A torn write may have entries of a new term without its HardState. A vote in that term was not sent yet.
	if last := lastTerm(log); last > h.GetTerm() {
		h = &raftpb.HardState{Term: &last, Commit: h.Commit}
	}
	log.HardState = &raftpb.HardState{Term: new(h.GetTerm()), Vote: new(h.GetVote()), Commit: new(max(h.GetCommit(), index))}
	if log.Committed < index {
		err = discardReplaced(*file, log)
	}
	return log, err
}

// discardReplaced empties a log that ends in an earlier term than the database. A later leader has replaced its last
// entries, and a power cut has lost that write. The term in a database of 3.4 proves nothing; see appliedTerm.
func discardReplaced(file *backup.File, log *upstream.Log) error {
	term, err := file.Term()
	if err != nil {
		return err
	}
	version, err := file.ClusterVersion()
	if err == nil && version >= "3.5" && lastTerm(log) < term {
		log.Entries, log.Term = nil, 0
	}
	return err
}

// lastTerm returns the term of the last entry of a log, or 0 if the log ends before the last entry of the database.
func lastTerm(log *upstream.Log) uint64 {
	if n := len(log.Entries); n > 0 {
		return log.Entries[n-1].GetTerm()
	}
	return log.Term
}

// openReceived replaces *file, which ends at the entry index, by the database that was received for a snapshot. It returns
// the last entry of that database.
func (c *conversion) openReceived(file **backup.File, index, snapshot uint64) (uint64, error) {
	received, err := backup.Open(c.FS, c.path(memberDir, "snap", fmt.Sprintf("%016x.snap.db", snapshot)))
	if err != nil {
		return 0, fmt.Errorf("the database ends at entry %d, and the log needs one up to entry %d: %w", index, snapshot, err)
	}
	if err := (*file).Close(); err != nil {
		return 0, errors.Join(err, received.Close())
	}
	*file = received
	if index, err = received.Index(); err == nil && index < snapshot {
		err = fmt.Errorf("%s ends at entry %d, and the log needs a database up to entry %d", received.Path, index, snapshot)
	}
	return index, err
}

// switchOver moves the old data aside and puts the data of makingDir in its place. The data directory must be locked.
// database is the result of lockDatabase.
func (c *conversion) switchOver(database io.Closer) error {
	aside, err := c.aside()
	if err == nil {
		err = c.complete(aside)
	}
	if err != nil {
		return errors.Join(err, c.FS.RemoveAll(c.path(makingDir)))
	}
	if runtime.GOOS == "windows" {
		// Windows renames no directory with an open file. So the rename fails if another process opens the database now.
		_ = database.Close() // the file was only read
	}
	if err := c.rename(c.path(memberDir), aside); errors.Is(err, syscall.EXDEV) || errors.Is(err, iofs.ErrPermission) {
		// The lower layer of an overlay allows no rename of a directory. SMB allows none while the database is locked.
		return fmt.Errorf("the old data cannot be moved aside, and is unchanged: check the permissions of %s, or copy it to a local file system and convert the copy: %w", c.Path, err)
	} else if err != nil {
		return err
	}
	c.Logger.Info("the old data was moved; it can be deleted", zap.String("path", aside))
	return c.install()
}

// complete records the name for the old data in makingDir, and renames makingDir to completeDir. Both steps are durable.
func (c *conversion) complete(aside string) error {
	err := c.writeFile(c.path(makingDir, asideFile), func(w io.Writer) error {
		_, err := io.WriteString(w, c.FS.PathBase(aside))
		return err
	})
	if err != nil {
		return err
	}
	if err := c.syncDir(c.path(makingDir)); err != nil {
		return err
	}
	return c.rename(c.path(makingDir), c.path(completeDir))
}

// aside returns a free name for the old data.
func (c *conversion) aside() (string, error) {
	name := upstreamDir
	if ours, err := c.exists(c.path(memberDir, currentFile)); err != nil {
		return "", err
	} else if ours {
		name = formerDir
	}
	path := c.path(name)
	for n := 2; ; n++ {
		if taken, err := c.exists(path); err != nil || !taken {
			return path, err
		}
		path = c.path(fmt.Sprintf("%s-%d", name, n))
	}
}

// rename renames a directory, durably.
func (c *conversion) rename(from, to string) error {
	if err := c.FS.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(c.syncDir(c.FS.PathDir(to)), c.syncDir(c.FS.PathDir(from)))
}

func (c *conversion) syncDir(path string) error {
	f, err := c.FS.OpenDir(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// writeFile creates a file, fills it with write, and syncs it.
func (c *conversion) writeFile(path string, write func(io.Writer) error) error {
	f, err := c.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	err = write(f)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}
