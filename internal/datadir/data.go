package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/member"
	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
)

// Options has the settings of a data directory.
type Options struct {
	FS vfs.FS
	// Path is the data directory. Log is the directory of the raft log; if it is "", the log is inside Path.
	Path, Log string
	// Store and WAL are the options of the store and the log. Open sets their file system, directories
	// and IDs.
	Store store.Options
	WAL   wal.Options
	// KeptEntries, unless 0, limits the applied log entries that Open reads into memory. Entries that
	// are not applied yet are always read.
	KeptEntries uint64
	// KeptBytes, unless 0, limits the data of the applied entries that stay in memory after Open.
	KeptBytes int
	// Begin returns the start state of a member. It is called only if there is no data yet.
	Begin func() (Beginning, error)
	// Placeholder makes Open write a short text in the place of upstream's database, for scripts that look for that file.
	// Open never deletes it, because such a script may run after a tool has opened the directory.
	Placeholder bool
	// CallerHasLock means that the caller has locked Path with Lock, and keeps the lock until after Close.
	CallerHasLock bool
	// Locked, if set, is called after the directory is locked and before any data in it is opened or created, so
	// that the caller can free disk space first.
	Locked func()
	// Background, if set, runs slow work. Otherwise each piece of work has a goroutine of its own,
	// which Close waits for.
	Background func(func())
	// Room, if set, returns an error if the disk has no room for that many more bytes. It is called
	// for snapshots that are converted from or to another format, and for copies without hard links.
	Room func(bytes int64) error
	// RoomToReceive, if set, is like Room. Receive calls it with the size of the store that will replace the one in force.
	RoomToReceive func(bytes int64) error
	// Pace, if set, is called when the files of a snapshot are about to be verified or deleted. That work
	// calls rest between its steps, and rest may sleep to leave time for requests.
	Pace func() (rest func())
	// AroundCheckpoint, if set, wraps the making of each copy of the store. It must call copy once and return its
	// error.
	AroundCheckpoint func(copy func() error) error
	// Now, if set, is the clock for Copy.Age. Without it, all ages are 0.
	Now func() time.Time
}

// Beginning is the start state of a member.
type Beginning struct {
	// Self is this member's id.
	Self uint64
	// Members lists the members of a new cluster, including this one.
	Members []member.Member
	// ClusterID, unless 0, is the existing cluster that this member joins; Members is then ignored. That cluster
	// has already added the member, and will send it the state.
	ClusterID uint64
	// Fill, if set, writes an imported state, including the members. The log begins after the entry that Fill
	// returns. Entries and HardState are then appended to the log.
	Fill      func(*store.Store) (store.Applied, error)
	Entries   []*raftpb.Entry
	HardState *raftpb.HardState
}

// NewCluster returns the Options.Begin for a member of a new cluster.
func NewCluster(self uint64, members []member.Member) func() (Beginning, error) {
	return func() (Beginning, error) { return Beginning{Self: self, Members: members}, nil }
}

// Data has a store and a log that belong together. The caller owns the log, and must close it
// before Close.
type Data struct {
	Identity store.Identity
	Log      *wal.Log
	// Recovered is the content of the log at Open. A running member has moved its Entries to raft.
	Recovered *wal.Recovered
	// Applied is the last entry that was durable in the store at Open.
	Applied store.Applied

	options   *Options
	directory *directory
	store     atomic.Pointer[store.Store] // the active store
	snapshots snapshots

	copies     context.Context // ends with StopCopies
	stopCopies context.CancelCauseFunc
}

// Open locks and opens the directory, or creates it. If the store and the log do not belong
// together, the error has the entry index or term of each.
func Open(o Options) (*Data, error) {
	dir, err := openDirectory(&o)
	if err != nil {
		return nil, err
	}
	o.Log = dir.log
	if o.Pace == nil {
		o.Pace = func() (rest func()) { return nil }
	}
	if o.Now == nil {
		o.Now = func() time.Time { return time.Time{} }
	}
	if o.AroundCheckpoint == nil {
		o.AroundCheckpoint = func(copy func() error) error { return copy() }
	}
	o.Store.FS, o.WAL.FS, o.WAL.Dir = dir.fs, dir.fs, o.Log
	d := &Data{options: &o, directory: dir}
	o.Store.Shared = d.shared
	d.copies, d.stopCopies = context.WithCancelCause(context.Background())
	d.snapshots.mu.copies = map[uint64]string{}
	if err := d.open(&o); err != nil {
		return nil, errors.Join(err, dir.unlock())
	}
	return d, nil
}

// Warnings returns messages about the directory for operators.
func (d *Data) Warnings() []string { return d.directory.warnings }

// Store returns the store in force.
func (d *Data) Store() *store.Store { return d.store.Load() }

// Close deletes unused received stores, closes the store, and unlocks the directory. Unless Options.Background is set,
// it first waits for deletions in the background. There must be no reader, and no snapshot that is being sent or
// received.
func (d *Data) Close() error {
	d.snapshots.deleting.Wait()
	return store.Join(d.dropReceived(), d.Store().Close(), d.directory.unlock())
}

func (d *Data) open(o *Options) error {
	path, err := d.directory.store()
	if err != nil {
		return err
	}
	used := path != ""
	if !used {
		if err := d.bootstrap(o); err != nil {
			return fmt.Errorf("bootstrap: %w", err)
		}
		path = d.directory.file(firstStore)
	} else if err := d.directory.clearBootstrap(); err != nil {
		return err // the file that names the store may not be durable, so the other stores must stay
	}
	if err := d.directory.lockLog(); err != nil {
		return err
	}
	d.directory.anchored.anchor(d.directory.home, o.Log)
	if err := d.directory.refuseSecondLog(); err != nil {
		return err
	}
	if used {
		if err := d.refuseOutdatedStore(o, path); err != nil {
			return err
		}
		if err := d.directory.clearStores(path); err != nil {
			return err
		}
	}
	for _, dir := range []string{d.directory.home, path} {
		if err := d.directory.restrict(dir, true); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	// A wrong --wal-dir must stay as it is. Only openLog finds out whether a new one has the log of this member.
	if o.Log == cmp.Or(d.directory.markedLog(), d.directory.file(logDir)) {
		if err := wal.RemoveTemporary(d.directory.fs, o.Log); err != nil { // on a full disk, the store needs their space
			return err
		}
	}
	o.Store.Dir = path
	there := o.Store
	there.MustExist = true
	s, err := store.Open(there)
	if err != nil {
		return err
	}
	d.store.Store(s)
	if err = d.openLog(o); err == nil {
		if err = d.directory.restrict(o.Log, true); err == nil {
			err = d.directory.markLog()
		}
		if err != nil {
			err = store.Join(err, d.Log.Close())
		}
	}
	if err != nil {
		return store.Join(err, s.Close())
	}
	d.directory.markUsed()
	if o.Placeholder {
		d.directory.writePlaceholder()
	}
	return nil
}

// openLog opens the log, and checks that it continues from the store's last applied entry.
func (d *Data) openLog(o *Options) error {
	var err error
	if d.Identity, _, err = d.Store().Identity(); err != nil { // bootstrap or refuseOutdatedStore has ensured that there is one
		return err
	}
	if d.Applied, _, err = d.Store().DurableApplied(); err != nil {
		return err
	}
	w := o.WAL
	w.ClusterID, w.MemberID = d.Identity.ClusterID, d.Identity.MemberID
	if o.KeptEntries > 0 && d.Applied.Index > o.KeptEntries {
		w.SkipTo = d.Applied.Index - o.KeptEntries
	}
	if d.Log, d.Recovered, err = wal.Open(w); err != nil {
		if errors.Is(err, wal.ErrNoLog) {
			if last := d.directory.markedLog(); last != "" && last != o.Log {
				return fmt.Errorf("%s: there is a store but no log; at the last start the log lay in %s: is --wal-dir right? %w", o.Log, last, err)
			}
			if usual := d.directory.file(logDir); usual != o.Log {
				if ok, _ := wal.Exists(d.directory.fs, usual); ok {
					return fmt.Errorf("%s: there is a store but no log; a log lies in %s: move its files, or start without --wal-dir: %w", o.Log, usual, err)
				}
			}
			return fmt.Errorf("%s: there is a store but no log: the member's votes are gone: %w", o.Log, err)
		}
		return err
	}
	if err = d.finishInstall(); err == nil {
		err = d.check()
	}
	if err != nil {
		err = fmt.Errorf("%s and %s do not belong together: %w", o.Store.Dir, o.Log, err)
		return store.Join(err, d.Log.Close())
	}
	if err := d.raiseTerm(); err != nil {
		return store.Join(err, d.Log.Close())
	}
	if o.KeptBytes > 0 {
		d.dropApplied(o.KeptBytes)
	}
	return nil
}

// dropApplied drops the oldest recovered entries, until the applied ones have at most keptBytes of data. The last
// applied entry with data always stays, because raft compares it with those of other members.
func (d *Data) dropApplied(keptBytes int) {
	r, kept := d.Recovered, 0
	for i, e := range slices.Backward(r.Entries[:d.Applied.Index-r.Prev.Index]) {
		if kept > 0 && kept+len(e.GetData()) > keptBytes {
			r.Prev, r.Entries = wal.Position{Index: e.GetIndex(), Term: e.GetTerm()}, slices.Delete(r.Entries, 0, i+1)
			return
		}
		kept += len(e.GetData())
	}
}

// raiseTerm durably raises the term of the member to that of the entry before its log. The term is lower after Replace, or
// after a crash at the end of an install. Raft and ForceNewCluster assume that no entry has a later term than the member.
// The member has not voted in the new term, because a vote is sent only after it is on disk.
func (d *Data) raiseTerm() error {
	r := d.Recovered
	if r.HardState.GetTerm() >= r.Prev.Term {
		return nil
	}
	r.HardState = &raftpb.HardState{Term: new(r.Prev.Term), Commit: new(r.HardState.GetCommit())}
	if err := d.Log.Append(wal.Batch{HardState: r.HardState}); err != nil {
		return err
	}
	return d.Log.Sync()
}

// finishInstall completes an interrupted install. If the snapshot's store is in force, the log is reset to begin
// after the snapshot. Otherwise nothing has changed yet, and the leader sends the snapshot again.
func (d *Data) finishInstall() error {
	in := d.Recovered.Installing
	if in == nil {
		return nil
	}
	d.Recovered.Installing = nil
	if d.Applied.Index != in.Index || d.Applied.Term != in.Term {
		if err := d.Log.Append(wal.Batch{Installing: &wal.Installing{}}); err != nil {
			return err
		}
		return d.Log.Sync()
	}
	if err := d.Log.Reset(in.Position); err != nil {
		return err
	}
	d.Recovered.Prev, d.Recovered.Entries = in.Position, nil
	d.Recovered.HardState.Commit = new(in.Index)
	return nil
}

// check compares the store's applied record with the log.
func (d *Data) check() error {
	r, a := d.Recovered, d.Applied
	last := r.Prev.Index + uint64(len(r.Entries))
	switch {
	case a.Index < r.Prev.Index:
		return fmt.Errorf("the store ends at entry %d and the log begins after %d", a.Index, r.Prev.Index)
	case a.Index > last:
		return fmt.Errorf("the store ends at entry %d and the log at %d", a.Index, last)
	}
	term := r.Prev.Term
	if a.Index > r.Prev.Index {
		term = r.Entries[a.Index-r.Prev.Index-1].GetTerm()
	}
	if a.Index > 0 && term != a.Term {
		return fmt.Errorf("entry %d has term %d in the store and term %d in the log", a.Index, a.Term, term)
	}
	return nil
}

// bootstrap makes the data of a member. In a new cluster, its log begins with the configuration
// changes that add the members, and these count as committed. The log of a joining member is empty.
func (d *Data) bootstrap(o *Options) error {
	begin, err := o.Begin()
	if err != nil {
		return err
	}
	guard := d.directory.refuseRestoring
	if begin.Fill != nil {
		guard = d.directory.beginRestore
	}
	if err := guard(); err != nil {
		return err
	}
	id := store.Identity{ClusterID: begin.ClusterID, MemberID: begin.Self}
	var entries []*raftpb.Entry
	if begin.ClusterID == 0 {
		var ids []uint64
		for _, m := range begin.Members {
			ids = append(ids, m.ID)
		}
		id.ClusterID = member.ClusterID(ids)
		if entries, err = member.Bootstrap(begin.Members); err != nil {
			return err
		}
	}
	if err := d.directory.beginBootstrap(); err != nil {
		return err
	}
	s := o.Store
	s.Dir = d.directory.file(firstStore)
	from, err := makeStore(s, id, begin.Fill)
	if err != nil {
		return err
	}
	w := o.WAL
	w.ClusterID, w.MemberID = id.ClusterID, id.MemberID
	if begin.Fill != nil {
		err = continueLog(w, from, &begin)
	} else {
		err = makeLog(w, entries)
	}
	if err != nil {
		return err
	}
	return d.directory.endBootstrap()
}

// makeStore creates the first store, and returns the last entry with effects in it.
func makeStore(o store.Options, id store.Identity, fill func(*store.Store) (store.Applied, error)) (from wal.Position, err error) {
	s, err := store.Open(o)
	if err != nil {
		return from, err
	}
	b := s.NewBatch()
	b.SetIdentity(id)
	if fill != nil {
		var a store.Applied
		if a, err = fill(s); err != nil {
			b.Discard()
			return from, store.Join(err, s.Close())
		}
		b.SetApplied(a)
		from = wal.Position{Index: a.Index, Term: a.Term}
	}
	err = b.Commit()
	return from, store.Join(err, s.Close()) // Close flushes
}

// makeLog makes the log of a member of a new cluster, or the empty log of a joining member.
func makeLog(o wal.Options, entries []*raftpb.Entry) error {
	l, err := wal.Create(o, wal.Position{}, nil)
	if err != nil {
		return err
	}
	if len(entries) > 0 {
		err = l.Append(wal.Batch{
			Entries:   entries,
			HardState: &raftpb.HardState{Term: proto.Uint64(1), Commit: new(uint64(len(entries)))},
		})
	}
	if err == nil {
		err = l.Sync()
	}
	return store.Join(err, l.Close())
}

// continueLog makes the log for an imported state; see Beginning.Fill.
func continueLog(o wal.Options, from wal.Position, begin *Beginning) error {
	l, err := wal.Create(o, from, &raftpb.HardState{Term: new(from.Term), Commit: new(from.Index)})
	if err != nil {
		return err
	}
	for i := 0; i < len(begin.Entries) && err == nil; i++ { // together they may exceed wal.MaxBatchBytes
		err = l.Append(wal.Batch{Entries: begin.Entries[i : i+1]})
	}
	if err == nil {
		err = l.Append(wal.Batch{HardState: begin.HardState})
	}
	if err == nil {
		err = l.Sync()
	}
	return store.Join(err, l.Close())
}
