package machine

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/member"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/pbwire"
	"etcd.alt/internal/store"
)

// View is the whole published state at one applied index. It is immutable. Each read and each
// response header uses one View only.
type View struct {
	// Applied is the last entry in the view.
	Applied uint64
	Keys    *mvcc.View
	Leases  *lease.View
	Members *member.View
	Auth    *auth.View
	// OverQuota counts the writes and snapshots that were applied although they exceeded the quota. It differs between members.
	OverQuota uint64
}

// Result is the result of a request.
type Result struct {
	// Revision is the revision of the keyspace after the request.
	Revision int64
	// PrevKV is the record that a put has replaced, if it was requested.
	PrevKV []byte
	// Deleted is the number of deleted keys. PrevKVs has their records, if they were requested.
	Deleted int64
	PrevKVs [][]byte
	// Later, if set, lists the records for PrevKV or PrevKVs, which were too large or too many to be
	// read while entries were applied. See Listings.
	Later *mvcc.Listing
	// Range answers a range that went through the log.
	Range mvcc.Result
	// Txn answers a transaction.
	Txn *TxnResult
	// Alarms has the alarms that a request has changed or reads.
	Alarms []member.Alarm
	// Granted is the lease that a request has granted. It is nil for other requests.
	Granted *lease.Lease
	// Login is the login that a request has recorded. It is nil for other requests.
	Login *Login
	// Swept is closed when the garbage of a compaction is deleted from the store, or when Replace replaces the state.
	Swept <-chan struct{}
}

// Machine applies entries. Only one goroutine at a time may call Apply. View is safe for concurrent use.
type Machine struct {
	store   *store.Store
	keys    *mvcc.Update
	leases  *lease.State
	members *member.View
	auth    *auth.State
	options Options
	view    atomic.Pointer[View]

	decoder pbwire.Decoder // has the messages of the current request; results must not point to them
	batch   *store.Batch   // the batch of the running Apply
	effects Effects        // the result of the running or the last Apply
	results []Result
	judged  judged
	room    mvcc.Room // limits the reads for the answer to the current request

	sweeps []sweep // compactions with a sweep that a caller may wait for
	tally  Tally

	overQuota uint64 // see View.OverQuota
}

// Options has the settings that a Machine needs.
type Options struct {
	// Quota limits the size of the data. Writes beyond it are applied, but answered with
	// errs.NoSpace.
	Quota Quota
	// MaxLearners and MinTTL influence the replicated state, as in upstream, so they must be
	// equal on all members. MinTTL is the shortest TTL of a lease in seconds. A lease with a
	// shorter one gets MinTTL.
	MaxLearners int
	MinTTL      int64
	// Compaction, if set, is called when a compaction was applied, and again, with ended set to true, when all its
	// garbage is deleted from the store. Compactions that end in the same Sweep share the second call, which has the
	// highest of their revisions. It must not block.
	Compaction func(revision int64, ended bool)
	// Hash, if set, is called by Sweep with the steps of a compaction's hash, which reads records. It must not
	// block. It arranges that another goroutine calls step until it returns false, and that Sweep is called
	// afterwards. Unfinished steps of an earlier call belong to a replaced state, and may be dropped. Without Hash,
	// Sweep reads the records itself.
	Hash func(step func() (more bool))
	// OnAuthChange, if set, is called with each new state of users and roles before it is published. This lets
	// watches that have lost a permission end before they get any later event.
	OnAuthChange func(*auth.View)
}

// New builds a Machine over the state in s. keys must have been loaded from s.
func New(s *store.Store, keys *mvcc.Update, o Options) (*Machine, error) {
	l, err := Load(s, keys)
	if err != nil {
		return nil, err
	}
	m := &Machine{options: o}
	m.Replace(l)
	return m, nil
}

// Loaded is a state that was read from a store.
type Loaded struct {
	store   *store.Store
	keys    *mvcc.Update
	leases  *lease.State
	members *member.View
	auth    *auth.State
	applied uint64
}

// Load reads the state in s. keys must have been loaded from s.
func Load(s *store.Store, keys *mvcc.Update) (*Loaded, error) {
	members, err := LoadMembers(s)
	if err != nil {
		return nil, err
	}
	leases, err := lease.Load(s)
	if err != nil {
		return nil, err
	}
	hang(leases, keys)
	users, err := auth.Load(s)
	if err != nil {
		return nil, err
	}
	applied, _, err := s.Applied()
	if err != nil {
		return nil, err
	}
	return &Loaded{s, keys, leases, members, users, applied.Index}, nil
}

// LoadMemory returns about the most bytes that the keys and leases of a store take after a load. It reads them, but keeps none.
func LoadMemory(s *store.Store) (int64, error) {
	keys, err := mvcc.LoadMemory(s)
	if err != nil {
		return 0, err
	}
	leases, err := lease.LoadMemory(s)
	return keys + leases, err
}

// Replace replaces the present state and publishes the new one. It must not run concurrently with Apply. It closes
// the Result.Swept channels of the old state's pending sweeps.
func (m *Machine) Replace(l *Loaded) {
	m.store, m.keys, m.leases, m.members, m.auth = l.store, l.keys, l.leases, l.members, l.auth
	for _, sweep := range m.sweeps {
		close(sweep.done)
	}
	m.sweeps, m.effects, m.results, m.judged = nil, Effects{}, nil, judged{} // they would keep the old state in memory
	if m.View() != nil && m.over(1) {                                        // not for the state at the start
		m.overQuota++
	}
	m.publish(l.applied)
}

// View returns the published state.
func (m *Machine) View() *View { return m.view.Load() }

// MaxLearners returns Options.MaxLearners.
func (m *Machine) MaxLearners() int { return m.options.MaxLearners }

// MinTTL returns Options.MinTTL.
func (m *Machine) MinTTL() int64 { return m.options.MinTTL }

// Durable returns an index up to which the effects of entries would survive a power cut. It does not wait for the disk.
func (m *Machine) Durable() uint64 { return m.store.DurableIndex() }

// Busy reports whether the next Apply may wait for writes to the disk.
func (m *Machine) Busy() bool { return m.store.MayStall() }

// RunningRead returns mvcc.Update.RunningRead. It may run concurrently with Apply, but not with Replace.
func (m *Machine) RunningRead() uint64 { return m.keys.RunningRead() }

// Flush makes the store write its memory to disk, and does not wait for that.
func (m *Machine) Flush() error { return m.store.StartFlush() }

// Effects has the results of a batch of entries. It is valid until the next Apply or Replace.
type Effects struct {
	// Entries is the number of entries that were applied. The caller passes the others to the next Apply.
	Entries int
	// Changes has the new versions of keys, in order. Their records may be kept.
	Changes []mvcc.Change
	// Leases has the changes of leases, in order. They may be kept.
	Leases []lease.Change
	// Logins has the logins of the batch, in order, except those before an entry that disabled
	// authentication. They may be kept.
	Logins []Login
	// ConfChanges has the decision about each configuration change, for raft, and Conf the
	// configuration after them.
	ConfChanges []*raftpb.ConfChange
	Conf        *raftpb.ConfState
	// Answers has the requested answers, in the order of the entries.
	Answers []Answer
	// Largest is the request with the most changes. It may be kept.
	Largest Largest
}

// Answer has the result of the request with this ID, or its error.
type Answer struct {
	ID     uint64
	Result *Result
	Err    error
}

// batchBytes is the size of changes at which a batch ends. A delete of a range, the end of a lease and a put with ignore_value
// are small entries with large changes. These stay in memory until the commit, and the storage engine panics at 4 GiB.
const batchBytes = 64 << 20

// Apply applies committed entries, in order, as one batch, and publishes the new state. wanted reports whether a caller
// waits for the answer to a request. entries must not be empty. The results may alias the data of the entries. An error
// is fatal, and means that nothing was published. The batch may end early; see Effects.Entries.
func (m *Machine) Apply(entries []*raftpb.Entry, wanted func(id uint64) bool) (*Effects, error) {
	m.batch = m.store.NewBatch()
	defer m.batch.Discard()
	// Results are handed out by pointer, so the slab must not grow.
	m.results = make([]Result, 0, len(entries))
	e := &m.effects
	clear(e.Answers)
	*e = Effects{Answers: e.Answers[:0]}
	ahead := m.keys.ReadAhead()
	for i, entry := range entries {
		ahead.Before(i, len(entries), func(w *mvcc.Window, step int) { m.forecastEntry(w, entries[step], wanted) })
		switch {
		case entry.GetType() == raftpb.EntryConfChange:
			c, err := m.applyChange(entry, wanted)
			if err != nil {
				return nil, err
			}
			e.ConfChanges = append(e.ConfChanges, c)
		case entry.GetType() != raftpb.EntryNormal:
			return nil, fmt.Errorf("machine: entry %d has the unknown type %v", entry.GetIndex(), entry.GetType())
		case len(entry.GetData()) == 0:
			// a leader's first entry
		default:
			if err := m.applyRequest(entry, wanted); err != nil {
				return nil, fmt.Errorf("machine: entry %d: %w", entry.GetIndex(), err)
			}
		}
		if e.Entries++; m.keys.UnpublishedBytes() >= batchBytes {
			break
		}
	}
	last := entries[e.Entries-1]
	e.Conf = m.members.ConfState()
	if err := m.commit(last.GetIndex(), last.GetTerm(), e.Conf); err != nil {
		return nil, err
	}
	e.Changes = m.keys.Changes()
	return e, nil
}

// commit writes the batch with the applied index, then publishes.
func (m *Machine) commit(index, term uint64, conf *raftpb.ConfState) error {
	m.keys.Save(m.batch)
	m.batch.SetApplied(store.Applied{Index: index, Term: term, ConfState: conf, Revision: m.keys.Revision()})
	if err := m.batch.Commit(); err != nil {
		return fmt.Errorf("machine: entry %d: %w", index, err)
	}
	m.effects.Leases = m.publish(index)
	return nil
}

// publish replaces the view. It returns the changes of leases since the last one.
func (m *Machine) publish(applied uint64) []lease.Change {
	leases, changes := m.leases.Publish()
	users := m.auth.View()
	if before := m.view.Load(); m.options.OnAuthChange != nil && (before == nil || before.Auth != users) {
		m.options.OnAuthChange(users)
	}
	m.view.Store(&View{Applied: applied, Keys: m.keys.Publish(), Leases: leases, Members: m.members, Auth: users, OverQuota: m.overQuota})
	return changes
}

// applyRequest applies the request in a normal entry. Its error is fatal. An error of the
// request itself is in the answer.
func (m *Machine) applyRequest(e *raftpb.Entry, wanted func(uint64) bool) error {
	// The request aliases the entry's data, which is never changed.
	r, err := m.decoder.Replicated(e.GetData())
	if err != nil {
		if IsOfEtcd2(e.GetData()) {
			return nil
		}
		return fmt.Errorf("decode: %w", err)
	}
	id := requestID(r)
	var room *mvcc.Room // for the answer, if it is wanted
	if wanted(id) {
		m.room = mvcc.NewRoom()
		room = &m.room
	}
	m.results = append(m.results, Result{})
	res := &m.results[len(m.results)-1]
	err = m.apply(r, e, room, res)
	if err != nil {
		if fatal, ok := errors.AsType[*fatalError](err); ok {
			return fatal.err
		}
	}
	hang(m.leases, m.keys)
	m.tally.note(KindOf(r), err)
	if l := (Largest{Data: e.GetData(), changes: m.keys.Pending()}); l.Exceeds(m.effects.Largest) {
		if room != nil && err == nil && len(res.Listings()) == 0 {
			l.Result = res
		}
		m.effects.Largest = l
	}
	res.Revision = m.keys.End()
	if room != nil {
		m.answer(id, res, err)
	}
	return nil
}

// requestID returns the ID by which a member finds the caller of a request.
func requestID(r *etcdserverpb.InternalRaftRequest) uint64 { return cmp.Or(r.ID, r.Header.GetID()) }

// answer records the result of a request. With an error there is no result.
func (m *Machine) answer(id uint64, res *Result, err error) {
	if err != nil {
		res = nil
	}
	m.effects.Answers = append(m.effects.Answers, Answer{id, res, err})
}

// fatalError is a failure of this member, not of the request: the disk cannot be read, or this
// version does not know the kind of the request, while other members may have applied it.
type fatalError struct{ err error }

func (e *fatalError) Error() string { return e.err.Error() }

func (e *fatalError) Unwrap() error { return e.err }

// IsOfEtcd2 reports whether an encoded request changes the store of etcd 2. Upstream members before 3.6 write their
// names and the version of the cluster there, and a converted log may have such entries. This program writes both
// values again after a start.
//
// Such a request is either field 2 of an InternalRaftRequest, or a message of its own with its method in field 2.
// The latter cannot be decoded as an InternalRaftRequest.
func IsOfEtcd2(request []byte) bool {
	const v2 = 2
	for len(request) > 0 {
		field, _, n := protowire.ConsumeField(request)
		if n < 0 {
			return false
		}
		if field == v2 {
			return true
		}
		request = request[n:]
	}
	return false
}

// errUnknownRequest stops a member that meets a request of a later version.
var errUnknownRequest = &fatalError{errors.New("a request of a kind that this version does not know")}

// apply executes a request. Permissions, alarms and quota are checked before any change, in
// this order. room limits the reads for the answer; it is nil if no client of this member waits
// for one.
func (m *Machine) apply(r *etcdserverpb.InternalRaftRequest, e *raftpb.Entry, room *mvcc.Room, res *Result) error {
	if err := m.forbidden(r); err != nil {
		return err
	}
	if err := m.refusal(r); err != nil {
		return err
	}
	switch {
	case r.ClusterVersionSet != nil:
		return m.setClusterVersion(r.ClusterVersionSet)
	case r.ClusterMemberAttrSet != nil:
		return m.setMemberAttributes(r.ClusterMemberAttrSet)
	case r.DowngradeInfoSet != nil:
		return m.setDowngrade(r.DowngradeInfoSet)
	case r.DowngradeVersionTest != nil:
		return nil // only upstream's downgrade tests use this request
	case r.Range != nil:
		if room == nil {
			return nil // changes nothing
		}
		return m.readRange(r.Range, room, res)
	case r.Put != nil:
		over := m.over(CostOfPut(r.Put))
		return m.unlessOver(over, m.put(r.Put, room, res))
	case r.DeleteRange != nil:
		return m.deleteRange(r.DeleteRange, room, res)
	case r.Txn != nil:
		over := m.over(CostOfTxn(r.Txn))
		return m.unlessOver(over, m.txn(r.Txn, room, res))
	case r.Compaction != nil:
		return m.compact(r.Compaction, room != nil, res)
	case r.LeaseGrant != nil:
		over := m.over(CostOfGrant)
		return m.unlessOver(over, m.grant(r.LeaseGrant, res))
	case r.LeaseRevoke != nil:
		return m.revoke(r.LeaseRevoke)
	case r.LeaseCheckpoint != nil:
		m.checkpoint(r.LeaseCheckpoint)
		return nil
	case r.Alarm != nil:
		m.alarm(r.Alarm, res)
		return nil
	case r.Authenticate != nil:
		return m.logIn(r.Authenticate, e.GetIndex(), e.GetTerm(), res)
	}
	return m.applyAuth(r)
}
