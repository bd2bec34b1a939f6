package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/backup"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/memory"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/space/free"
	"etcd.alt/internal/store"
)

// Moment selects a past state by its revision or, if Revision is 0, by its time.
type Moment struct {
	Revision int64
	Time     time.Time
	// Now is the time at which the restore begins, or zero if it is unknown. An entry that is dated in the future was applied
	// while the member's clock was ahead.
	Now time.Time
}

func (m Moment) String() string {
	if m.Revision > 0 {
		return fmt.Sprintf("revision %d", m.Revision)
	}
	return m.Time.Format(time.RFC3339)
}

// before reports whether a base was made at or before the moment.
func (m Moment) before(b base) bool {
	if m.Revision > 0 {
		return b.revision <= m.Revision
	}
	return !b.made.After(m.Time)
}

// begin returns the index in bases of the newest base at or before the moment, or -1. A search by time skips a base dated
// earlier than its predecessor: it was made while the clock was behind, and may have later changes.
func (m Moment) begin(bases []base) int {
	at := -1
	for i, b := range bases {
		if m.before(b) && (m.Revision > 0 || at < 0 || !b.made.Before(bases[at].made)) {
			at = i
		}
	}
	return at
}

// Restored describes the state that Restore or Replay rebuilt.
type Restored struct {
	Revision int64
	Index    uint64 // the last entry
	// Time is when the last entry was applied, or when the base was made if no entry was replayed. The
	// archive may end before the requested moment.
	Time time.Time
	// Unread describes the unreadable tail of a file, if the archive ends there. The tail was being written, or is damaged.
	Unread string
	// SetBack is true if the member's clock was set back, so that later states also match the requested time.
	SetBack bool
	// Repeated is true if the member's clock was set back, so that earlier states also match the requested time.
	Repeated bool
	// Ahead is true if the next entry is dated in the future. It may have been applied before the requested time.
	Ahead bool
	// BeforeSetBack is the revision at which the member's clock was set back, if the state ends before the clock had caught up.
	// The changes after that revision may be later than the requested time. Otherwise it is 0.
	BeforeSetBack int64
	// Unknown is set if the restored state may lack changes that were applied before the requested time.
	Unknown *UnknownTimes
}

// UnknownTimes describes the entries directly after a restored state that were archived only after a restart
// of the member. They were applied at unknown times between From and To.
type UnknownTimes struct {
	From, To time.Time
	// Revision is the revision after these entries. It equals the restored revision if they change no key.
	Revision int64
}

// GapError is returned for a moment that lies in a gap of the archive.
type GapError struct {
	File     string // the file after the gap
	From, To uint64 // the entries that are missing
	Moment   Moment
	Unread   string // see Restored
}

func (e *GapError) Error() string {
	return fmt.Sprintf("%s: the entries from %d to %d are missing: %s cannot be restored%s", e.File, e.From, e.To, e.Moment, because(e.Unread))
}

func because(unread string) string {
	if unread == "" {
		return ""
	}
	return ": " + unread
}

// RangeError is returned for a moment before the oldest state of the archive, or for a revision after the newest.
type RangeError struct {
	Dir            string
	Moment         Moment
	Oldest, Newest int64     // revisions; one of them is 0
	Made           time.Time // of Oldest
	Unread         string    // see Restored
}

func (e *RangeError) Error() string {
	if e.Newest > 0 {
		return fmt.Sprintf("%s ends at revision %d%s", e.Dir, e.Newest, because(e.Unread))
	}
	return fmt.Sprintf("%s has no state of %s: the oldest is revision %d, of %s", e.Dir, e.Moment, e.Oldest, e.Made.Format(time.RFC3339))
}

// Restore writes the state of a moment as a snapshot file. It uses scratch as a temporary directory,
// which must not exist yet and is deleted afterwards. The file must have room on the disk of scratch.
func Restore(fs vfs.FS, dir string, to Moment, scratch string, out io.Writer) (Restored, error) {
	return Replay(fs, dir, to, scratch, func(s *store.Store, _ *machine.View) error {
		if err := s.Flush(); err != nil { // records in memory need room, too
			return err
		}
		file, err := backup.New(s)
		if err != nil {
			return err
		}
		if err := free.Require(scratch, file.Bytes()); err != nil {
			return fmt.Errorf("write a snapshot file beside the replayed state: %w", err)
		}
		_, err = file.WriteTo(out)
		return err
	})
}

// Replay rebuilds the state of a moment in the directory scratch, as Restore does, and passes it to the callback use.
func Replay(fs vfs.FS, dir string, to Moment, scratch string, use func(*store.Store, *machine.View) error) (r Restored, err error) {
	bases, segments, err := list(fs, dir)
	if err != nil {
		return r, err
	}
	at := to.begin(bases)
	switch {
	case len(bases) == 0:
		return r, fmt.Errorf("%s has no base of an archive", dir)
	case at < 0:
		return r, &RangeError{Dir: dir, Moment: to, Oldest: bases[0].revision, Made: bases[0].made}
	}
	defer func() { err = errors.Join(err, fs.RemoveAll(scratch)) }()
	if err := fs.MkdirAll(scratch, 0o700); err != nil {
		return r, err
	}
	s, err := store.Open(store.Options{FS: fs, Dir: scratch})
	if err != nil {
		return r, err
	}
	p := replay{fs: fs, dir: dir, scratch: scratch, to: to, store: s, base: bases[at], isFirst: at == 0, later: bases[at+1:], last: bases[at].made, times: newTimes(bases[at:], to.Now)}
	if err = p.run(segments); err == nil {
		err = use(s, p.machine.View())
	}
	if err == nil {
		v := p.machine.View()
		r = Restored{Revision: v.Keys.Revision, Index: v.Applied, Time: p.last, Unread: p.unread, SetBack: p.setBack, Ahead: p.ahead}
		if p.beforeSetBack < r.Revision {
			r.BeforeSetBack = p.beforeSetBack
		}
		r.Repeated, r.Unknown = p.repeated(segments), p.unknownTimes()
	}
	if err = store.Join(err, s.Close()); err != nil {
		return Restored{}, err
	}
	return r, nil
}

// replay applies the entries of an archive to a base.
type replay struct {
	fs       vfs.FS
	dir      string
	scratch  string // the directory of store
	to       Moment
	base     base
	isFirst  bool   // base is the oldest one
	later    []base // the bases after base
	store    *store.Store
	machine  *machine.Machine
	settings Settings        // of machine
	waiting  []*raftpb.Entry // not applied yet
	bytes    int             // of waiting
	last     time.Time       // of the last entry
	unread   string          // see Restored
	times
}

// Bounds of the entries that are applied together.
const (
	replayBatch = 1000
	replayBytes = 4 << 20
)

func (p *replay) run(segments []segment) error {
	for i, s := range segments {
		if i+1 < len(segments) && segments[i+1].first <= p.base.index+1 {
			continue
		}
		done, err := p.segment(s, segments[i+1:])
		if err != nil || done {
			return err
		}
	}
	if p.machine == nil {
		if err := p.begin(Settings{}); err != nil {
			return err
		}
	}
	if err := p.apply(); err != nil {
		return err
	}
	switch v := p.machine.View(); {
	case p.to.Revision > 0 && v.Keys.Revision >= p.to.Revision:
	case len(p.later) > 0 && v.Applied < p.later[0].index:
		return &GapError{p.fs.PathJoin(p.dir, p.later[0].name), v.Applied + 1, p.later[0].index, p.to, p.unread}
	case p.to.Revision > 0:
		return &RangeError{Dir: p.dir, Moment: p.to, Newest: v.Keys.Revision, Unread: p.unread}
	}
	return nil
}

// begin writes the base into the store.
func (p *replay) begin(settings Settings) error {
	file, err := backup.Open(p.fs, p.fs.PathJoin(p.dir, p.base.name))
	if err == nil {
		if err = file.Verify(); err != nil {
			err = errors.Join(err, file.Close())
		}
	}
	if err != nil && !p.isFirst {
		return fmt.Errorf("%w: if you move the file away, the restore begins with an earlier one", err)
	} else if err != nil {
		return err
	}
	if err := file.RequireRoom(p.scratch); err != nil {
		return errors.Join(err, file.Close())
	}
	a, err := file.Convert(context.Background(), p.store, nil)
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	b := p.store.NewBatch()
	b.SetApplied(a)
	if err := b.Commit(); err != nil {
		return err
	}
	return p.load(a.Revision, settings)
}

// load creates the state machine on the store.
func (p *replay) load(revision int64, settings Settings) error {
	keys, err := mvcc.LoadContext(context.Background(), p.store, revision, 1<<20, memory.Spare())
	if err != nil {
		return err
	}
	keys.SkipHashes()
	p.settings = settings
	p.machine, err = machine.New(p.store, keys, machine.Options{MaxLearners: settings.MaxLearners, MinTTL: settings.MinTTL})
	return err
}

// segment applies the entries of a file, and reports whether the moment is reached. The parameter later lists the
// files that follow s.
func (p *replay) segment(s segment, later []segment) (done bool, err error) {
	r, err := openSegment(p.fs, p.fs.PathJoin(p.dir, s.name))
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	switch {
	case r.empty:
		p.unread = r.path + " is incomplete"
		return false, nil
	case p.machine == nil:
		err = p.begin(r.Settings)
	case p.settings != r.Settings:
		if err = p.apply(); err == nil {
			err = p.load(p.machine.View().Keys.Revision, r.Settings)
		}
	}
	if err != nil {
		return false, err
	}
	for {
		if p.to.Revision > 0 && p.machine.View().Keys.Revision >= p.to.Revision {
			return true, nil
		}
		got, err := r.next()
		if err == io.EOF {
			if r.unread > 0 {
				p.unread = fmt.Sprintf("the last %d bytes of %s are damaged, or were being written", r.unread, r.path)
			}
			return false, nil
		}
		if err != nil {
			return false, err
		}
		last := p.machine.View().Applied + uint64(len(p.waiting))
		index := got.entry.GetIndex()
		late := index <= r.LateTo
		switch {
		case index <= last:
			continue
		case index > last+1:
			return false, &GapError{p.fs.PathJoin(p.dir, s.name), last + 1, index - 1, p.to, p.unread}
		case p.onlyLate && !late:
			return true, p.apply()
		case !p.onlyLate && p.to.Revision == 0:
			if done, err := p.checkTime(got, late, s, later); done || err != nil {
				return done, err
			}
		}
		p.unread = ""
		// An entry raises the revision by one at most.
		p.waiting, p.bytes, p.last = append(p.waiting, got.entry), p.bytes+len(got.entry.GetData()), got.at
		missing := p.to.Revision - p.machine.View().Keys.Revision
		if p.to.Revision > 0 && int64(len(p.waiting)) >= missing || len(p.waiting) >= replayBatch || p.bytes >= replayBytes {
			if err := p.apply(); err != nil {
				return false, err
			}
		}
	}
}

// apply applies the waiting entries, and deletes the garbage of their compactions. The history since the base may be
// far larger than the state.
func (p *replay) apply() error {
	entries := p.waiting
	p.waiting, p.bytes = p.waiting[:0], 0
	for len(entries) > 0 {
		e, err := p.machine.Apply(entries, func(uint64) bool { return false })
		if err != nil {
			return err
		}
		entries = entries[e.Entries:]
	}
	for p.machine.SweepDue() {
		if _, err := p.machine.Sweep(); err != nil {
			return err
		}
	}
	return nil
}
