package state

import (
	"context"
	"errors"
	"io"
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/auth"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
	"etcd.alt/internal/watch"
)

// Options has the settings of a State.
type Options struct {
	// Data has the settings of the data directory.
	Data datadir.Options
	// Opened, if set, is called when the directory is open, before the keys are read.
	Opened func(*datadir.Data)
	// CacheBytes is the size of the value cache.
	CacheBytes int64
	// ScaleCache makes the cache follow the size of the data, up to CacheBytes.
	ScaleCache bool
	// SpareMemory, if set, returns the bytes that the process may take in addition. It is called before each load of an index.
	SpareMemory func() int64
	// FitsInMemory, if set, reports whether the process may take that many bytes for the state of a snapshot. See ErrRestart.
	FitsInMemory func(bytes int64) bool
	// Machine has the settings of the machine.
	Machine machine.Options
	// OnLeaseChanges, if set, is called with changes of leases, after their publication and before any
	// client gets an answer.
	OnLeaseChanges func([]lease.Change)
	// Applied, if set, is called with entries when they are applied. They may be kept, and must not
	// be changed.
	Applied func([]*raftpb.Entry)
	// Installed, if set, is called with the applied index after a snapshot has replaced the state.
	Installed func(index uint64)
	// OnLogins, if set, is called with new logins, after their publication and before any
	// client gets an answer.
	OnLogins func([]machine.Login)
	// Watch has the settings of the hub. The State sets its View.
	Watch watch.Options
	// Failed, if set, is called with errors that are not fatal: files that could not be deleted.
	Failed func(error)
	// PaceBackup, if set, replaces Data.Pace while the file of a backup is planned and written.
	PaceBackup func() (rest func())
	// RoomToDefragment, if set, returns an error if the disk has no room to rewrite that many bytes.
	RoomToDefragment func(bytes int64) error
	// AroundDefragment, if set, runs each defragmentation: it calls defragment once and
	// returns its error.
	AroundDefragment func(defragment func() error) error
}

// State is the state of a member, with the log beside it. Methods that read may be called by
// any goroutine. The others implement replica.State and have its rules.
type State struct {
	*machine.Machine
	// Data is the directory. Its log belongs to the replica.
	Data *datadir.Data
	// Watch delivers changes to watchers. The caller must run it.
	Watch *watch.Hub

	options      Options
	defragmenter defragmenter
	largest      machine.Largest // of the last Apply
}

// Open opens the state, or creates it.
func Open(o Options) (*State, error) { return OpenContext(context.Background(), o) }

// OpenContext is like Open. If ctx ends while the keys are read, it closes the directory and returns the error of ctx.
func OpenContext(ctx context.Context, o Options) (*State, error) {
	if o.Failed == nil {
		o.Failed = func(error) {}
	}
	if o.PaceBackup == nil {
		o.PaceBackup = o.Data.Pace
	}
	if o.AroundDefragment == nil {
		o.AroundDefragment = func(defragment func() error) error { return defragment() }
	}
	d, err := datadir.Open(o.Data)
	if err != nil {
		return nil, err
	}
	if o.Opened != nil {
		o.Opened(d)
	}
	s := &State{Data: d, options: o}
	keys, err := s.loadKeys(ctx, d.Store(), d.Applied.Revision)
	if err == nil {
		s.Machine, err = machine.New(d.Store(), keys, o.Machine)
	}
	if err != nil {
		if closed := errors.Join(d.Log.Close(), d.Close()); closed != nil {
			err = errors.Join(err, &CloseError{closed})
		}
		return nil, err
	}
	o.Watch.View = func() *mvcc.View { return s.View().Keys }
	s.Watch = watch.New(o.Watch)
	return s, nil
}

// CloseError is a part of the error of Open if the directory could not be closed again.
type CloseError struct{ error }

// Unwrap returns the error of the close.
func (e *CloseError) Unwrap() error { return e.error }

// Close closes everything except the log. The state must not be used any more.
func (s *State) Close() error {
	s.defragmenter.close()
	return s.Data.Close()
}

// KnownBytes is store.Store.KnownBytes for the store in force. A member calls DiskBytes several times a second.
func (s *State) KnownBytes() uint64 { return s.Data.Store().KnownBytes() }

// DiskBytes is store.Store.DiskBytes for the store in force.
func (s *State) DiskBytes() (uint64, error) {
	for {
		if n, err := s.Data.Store().DiskBytes(); !errors.Is(err, store.ErrReplaced) {
			return n, err
		}
	}
}

// Apply implements replica.State. Callers get their answers when the state with their entry is
// published.
func (s *State) Apply(entries []*raftpb.Entry, wanted func(id uint64) bool, done func(id uint64, result any, err error)) (changes []*raftpb.ConfChange, conf *raftpb.ConfState, err error) {
	s.largest = machine.Largest{}
	for len(entries) > 0 {
		e, err := s.Machine.Apply(entries, wanted)
		if err != nil {
			return nil, nil, err
		}
		if e.Largest.Exceeds(s.largest) {
			s.largest = e.Largest
		}
		s.announce(entries[:e.Entries], e, done)
		entries, changes, conf = entries[e.Entries:], append(changes, e.ConfChanges...), e.Conf
	}
	return changes, conf, nil
}

// Largest returns the largest request of the last Apply. Only the caller of Apply may use the result. Data is nil
// if the batch had no request.
func (s *State) Largest() machine.Largest { return s.largest }

// announce passes the effects of a batch of entries to the watchers, to the callbacks of the options, and then to the callers.
func (s *State) announce(entries []*raftpb.Entry, e *machine.Effects, done func(id uint64, result any, err error)) {
	s.Watch.Take(e.Changes)
	e.Changes = nil // the machine keeps e until the next batch
	if s.options.Applied != nil {
		s.options.Applied(entries)
	}
	if len(e.Leases) > 0 && s.options.OnLeaseChanges != nil {
		s.options.OnLeaseChanges(e.Leases)
	}
	if len(e.Logins) > 0 && s.options.OnLogins != nil {
		s.options.OnLogins(e.Logins)
	}
	for i := range e.Answers {
		a := &e.Answers[i]
		if a.Err != nil {
			done(a.ID, nil, a.Err)
		} else {
			done(a.ID, a.Result, nil)
		}
	}
}

// Checkpoint implements replica.State.
func (s *State) Checkpoint() (*raftpb.SnapshotMetadata, error) {
	a, err := s.Data.Checkpoint()
	if err != nil {
		return nil, err
	}
	return &raftpb.SnapshotMetadata{Index: &a.Index, Term: &a.Term, ConfState: a.ConfState}, nil
}

// Open returns the copy that belongs to a snapshot. The caller closes it.
func (s *State) Open(m *raftpb.SnapshotMetadata) (io.ReadCloser, error) {
	return s.Data.Archive(m.GetIndex())
}

// OpenFormat2 is like Open, for a member of the first released version.
func (s *State) OpenFormat2(m *raftpb.SnapshotMetadata) (io.ReadCloser, error) {
	return s.Data.ArchiveFormat2(m.GetIndex(), auth.SortByRange, s.options.Failed)
}

// Send returns a new copy of the store and its last entry. The caller closes the copy.
func (s *State) Send() (store.Applied, io.ReadCloser, error) { return s.Data.Send(s.options.Failed) }

// RetryDeletions calls datadir.Data.RetryDeletions.
func (s *State) RetryDeletions() { s.Data.RetryDeletions(s.options.Failed) }

// Discard implements replica.State.
func (s *State) Discard(index uint64) { s.Data.Discard(index, s.options.Failed) }

// Receive reads another member's copy from r until EOF, and builds from it a store that can be
// installed. If Receive fails, the state is unchanged.
func (s *State) Receive(m *raftpb.SnapshotMetadata, r io.Reader) error {
	return s.Data.Receive(m.GetIndex(), m.GetTerm(), r)
}

// Drop implements replica.State.
func (s *State) Drop(m *raftpb.SnapshotMetadata) {
	s.Data.Drop(m.GetIndex(), m.GetTerm(), s.options.Failed)
}

// loadKeys reads the keyspace of a store. revision is that of the store's applied record.
func (s *State) loadKeys(ctx context.Context, from *store.Store, revision int64) (*mvcc.Update, error) {
	spare := int64(math.MaxInt64)
	if s.options.SpareMemory != nil {
		spare = s.options.SpareMemory()
	}
	keys, err := mvcc.LoadContext(ctx, from, revision, s.options.CacheBytes, spare)
	if err == nil && s.options.ScaleCache {
		keys.ScaleCache()
	}
	return keys, err
}
