package sim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"sort"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
	"etcd.alt/test/sim/policy"
)

// Model is a simple implementation of the keys: a list with every version of every key. It is
// slow and obvious, and shares no code with the code that it checks.
type Model struct {
	// Index is the last applied entry, Revision the newest revision.
	Index               uint64
	Revision, Compacted int64
	// Before is the compacted revision before the last compaction.
	Before int64
	// Alarms has the raised alarms, by member and type.
	Alarms map[[2]uint64]bool
	// Leases has the granted leases.
	Leases    map[int64]Lease
	grantedAt map[int64]uint64 // the entry of the grant, also for revoked leases
	users     *policy.State    // present users and roles
	nobody    *policy.State    // the initial users and roles
	due       error            // the correct answer to the last request; see entry
	keys      map[string][]version
	changes   []change          // all changes
	entries   []entry           // all entries; the first has index 1
	byID      map[uint64]uint64 // the index of each request
}

// Lease has the granted TTL, and the remaining TTL of the last checkpoint (0 for the full TTL).
type Lease struct{ TTL, Remaining int64 }

// shortestTTL is the minimal TTL in a simulation.
const shortestTTL = 2

// entry is an applied entry and its result.
type entry struct {
	term uint64
	kind raftpb.EntryType
	data string
	// revision is that of the keys after the entry.
	revision int64
	// compaction means that it was a successful compaction, leased that it granted or revoked a
	// lease.
	compaction, leased bool
	// users is the policy after the entry. due is the expected error of the access check or,
	// for a permitted change of users, of that change.
	users *policy.State
	due   error
}

func (e *entry) is(o *raftpb.Entry) bool {
	return e.term == o.GetTerm() && e.kind == o.GetType() && e.data == string(o.GetData())
}

// version is a version of a key. sub is its position among the changes of its revision. A
// Version of 0 is a tombstone.
type version struct {
	*mvccpb.KeyValue
	sub int64
}

// change is the change of a key in a revision, with the previous record, nil for none. A
// Version of 0 is a deletion.
type change struct {
	*mvccpb.KeyValue
	prev *mvccpb.KeyValue
}

// before returns the record of a key before a revision.
func (m *Model) before(key string, revision int64) *mvccpb.KeyValue {
	vs := m.keys[key]
	if i := newest(vs, revision-1); i >= 0 && vs[i].Version > 0 {
		return vs[i].KeyValue
	}
	return nil
}

// changesFrom returns the index of the first change with at least this revision.
func (m *Model) changesFrom(revision int64) int {
	return sort.Search(len(m.changes), func(i int) bool { return m.changes[i].ModRevision >= revision })
}

// NewModel returns an empty Model.
func NewModel() *Model {
	nobody := policy.New(points()...)
	return &Model{Revision: 1, Compacted: -1, Before: -1, Alarms: map[[2]uint64]bool{}, Leases: map[int64]Lease{}, grantedAt: map[int64]uint64{}, users: nobody, nobody: nobody, keys: map[string][]version{}, byID: map[uint64]uint64{}}
}

// Apply applies entries in order. It returns an error if an entry differs from the one already applied at
// its index.
func (m *Model) Apply(entries []*raftpb.Entry) error {
	for _, e := range entries {
		i := e.GetIndex()
		if i <= m.Index {
			if err := m.Holds(e); err != nil {
				return err
			}
			continue
		}
		if i != m.Index+1 {
			return fmt.Errorf("entry %d follows entry %d", i, m.Index)
		}
		m.Index = i
		before, leases := m.Compacted, len(m.Leases)
		m.due = nil
		if e.GetType() == raftpb.EntryNormal && len(e.GetData()) > 0 {
			if err := m.request(e.GetData()); err != nil {
				return err
			}
		}
		m.entries = append(m.entries, entry{e.GetTerm(), e.GetType(), string(e.GetData()), m.Revision, m.Compacted != before, len(m.Leases) != leases, m.users, m.due})
	}
	return nil
}

// Holds returns an error if an entry differs from the applied one at its index. Entries above
// the last applied one may be anything.
func (m *Model) Holds(e *raftpb.Entry) error {
	i := e.GetIndex()
	if i > m.Index {
		return nil
	}
	if was := &m.entries[i-1]; !was.is(e) {
		return fmt.Errorf("entry %d was %d %v %x and is %d %v %x", i, was.term, was.kind, was.data, e.GetTerm(), e.GetType(), e.GetData())
	}
	return nil
}

// RevisionAt returns the revision of the keys after an applied entry.
func (m *Model) RevisionAt(index uint64) int64 {
	if index == 0 {
		return 1
	}
	return m.entries[index-1].revision
}

func (m *Model) request(data []byte) error {
	r := &etcdserverpb.InternalRaftRequest{}
	if err := r.UnmarshalVT(data); err != nil {
		return err
	}
	if id := r.Header.GetID(); m.byID[id] != 0 {
		return fmt.Errorf("request %d stands at entry %d and at %d", id, m.byID[id], m.Index)
	} else {
		m.byID[id] = m.Index
	}
	if m.due = m.users.Verdict(r, m.attached); m.due != nil {
		return nil
	}
	t := txn{m: m}
	switch {
	case r.Alarm != nil:
		a := [2]uint64{r.Alarm.MemberID, uint64(r.Alarm.Alarm)}
		switch {
		case r.Alarm.Action == etcdserverpb.AlarmRequest_ACTIVATE && a[1] != 0:
			m.Alarms[a] = true
		case r.Alarm.Action == etcdserverpb.AlarmRequest_DEACTIVATE:
			delete(m.Alarms, a)
		}
	case m.forbids(r):
	case isAdministration(r):
		m.users, m.due = m.users.Administer(r)
	case r.Put != nil:
		t.put(r.Put)
	case r.DeleteRange != nil:
		t.delete(r.DeleteRange)
	case r.Compaction != nil:
		if c := r.Compaction.Revision; c > m.Compacted && c <= m.Revision {
			m.Before, m.Compacted = m.Compacted, c
		}
	case r.LeaseGrant != nil:
		g := r.LeaseGrant
		if _, there := m.Leases[g.ID]; !there && g.ID != 0 && g.TTL <= 9e9 {
			m.Leases[g.ID], m.grantedAt[g.ID] = Lease{TTL: max(g.TTL, shortestTTL)}, m.Index
		}
	case r.LeaseRevoke != nil:
		if _, there := m.Leases[r.LeaseRevoke.ID]; there {
			for _, k := range m.On(r.LeaseRevoke.ID) {
				t.append(&mvccpb.KeyValue{Key: []byte(k), ModRevision: m.Revision + 1})
			}
			delete(m.Leases, r.LeaseRevoke.ID)
		}
	case r.LeaseCheckpoint != nil:
		for _, c := range r.LeaseCheckpoint.Checkpoints {
			l, there := m.Leases[c.ID]
			if l.Remaining = c.Remaining_TTL; l.Remaining < 0 || l.Remaining >= l.TTL {
				l.Remaining = 0
			}
			if there {
				m.Leases[c.ID] = l
			}
		}
	case r.Txn != nil:
		path := t.choose(r.Txn)
		if !t.fails(path, map[string]bool{}) {
			t.run(path)
		}
	}
	if t.sub > 0 {
		m.Revision++
	}
	return nil
}

// forbids reports whether an alarm forbids a request.
func (m *Model) forbids(r *etcdserverpb.InternalRaftRequest) bool {
	if r.LeaseCheckpoint != nil {
		return false
	}
	for a := range m.Alarms {
		if etcdserverpb.AlarmType(a[1]) == etcdserverpb.AlarmType_CORRUPT || r.Put != nil || r.LeaseGrant != nil || r.Txn != nil && putsAnything(r.Txn) {
			return true
		}
	}
	return false
}

func putsAnything(t *etcdserverpb.TxnRequest) bool {
	for _, op := range append(append([]*etcdserverpb.RequestOp{}, t.Success...), t.Failure...) {
		if op.GetRequestPut() != nil || op.GetRequestTxn() != nil && putsAnything(op.GetRequestTxn()) {
			return true
		}
	}
	return false
}

// On returns the live keys of a lease, in order.
func (m *Model) On(lease int64) (on []string) {
	for key, vs := range m.keys {
		if last := vs[len(vs)-1]; last.Version > 0 && last.Lease == lease {
			on = append(on, key)
		}
	}
	sort.Strings(on)
	return on
}

// txn has the changes of one entry.
type txn struct {
	m   *Model
	sub int64
}

func (t *txn) latest(key string) *mvccpb.KeyValue {
	vs := t.m.keys[key]
	if len(vs) == 0 || vs[len(vs)-1].Version == 0 {
		return nil
	}
	return vs[len(vs)-1].KeyValue
}

func (t *txn) put(r *etcdserverpb.PutRequest) {
	old := t.latest(string(r.Key))
	if t.putFails(r) {
		return
	}
	main := t.m.Revision + 1
	kv := &mvccpb.KeyValue{Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value), CreateRevision: main, ModRevision: main, Version: 1, Lease: r.Lease}
	if old != nil {
		kv.CreateRevision, kv.Version = old.CreateRevision, old.Version+1
		if r.IgnoreValue {
			kv.Value = old.Value
		}
		if r.IgnoreLease {
			kv.Lease = old.Lease
		}
	}
	t.append(kv)
}

func (t *txn) append(kv *mvccpb.KeyValue) {
	t.m.changes = append(t.m.changes, change{kv, t.m.before(string(kv.Key), kv.ModRevision)})
	t.m.keys[string(kv.Key)] = append(t.m.keys[string(kv.Key)], version{kv, t.sub})
	t.sub++
}

func (t *txn) putFails(r *etcdserverpb.PutRequest) bool {
	_, there := t.m.Leases[r.Lease]
	return r.Lease != 0 && !there || ((r.IgnoreValue || r.IgnoreLease) && t.latest(string(r.Key)) == nil)
}

// live returns the existing keys of a range, in order.
func (t *txn) live(key, end []byte) []string {
	var out []string
	for k := range t.m.keys {
		in := k == string(key)
		if len(end) > 0 {
			in = k >= string(key) && (string(end) == "\x00" || k < string(end))
		}
		if in && t.latest(k) != nil {
			out = append(out, k)
		}
	}
	sort.Strings(out)
	return out
}

func (t *txn) delete(r *etcdserverpb.DeleteRangeRequest) {
	for _, k := range t.live(r.Key, r.RangeEnd) {
		t.append(&mvccpb.KeyValue{Key: []byte(k), ModRevision: t.m.Revision + 1})
	}
}

// step is an operation in the chosen branch of a transaction. The operation may be a nested
// transaction.
type step struct {
	op     *etcdserverpb.RequestOp
	nested []step
}

func (t *txn) choose(r *etcdserverpb.TxnRequest) []step {
	ops := r.Success
	for _, c := range r.Compare {
		if !t.holds(c) {
			ops = r.Failure
		}
	}
	var path []step
	for _, op := range ops {
		s := step{op: op}
		if n := op.GetRequestTxn(); n != nil {
			s.nested = t.choose(n)
		}
		path = append(path, s)
	}
	return path
}

func (t *txn) holds(c *etcdserverpb.Compare) bool {
	keys := t.live(c.Key, c.RangeEnd)
	if len(keys) == 0 {
		return c.Target != etcdserverpb.Compare_VALUE && compare(c, &mvccpb.KeyValue{})
	}
	for _, k := range keys {
		if !compare(c, t.latest(k)) {
			return false
		}
	}
	return true
}

func compare(c *etcdserverpb.Compare, kv *mvccpb.KeyValue) bool {
	var d int64
	switch c.Target {
	case etcdserverpb.Compare_VERSION:
		d = kv.Version - c.GetVersion()
	case etcdserverpb.Compare_CREATE:
		d = kv.CreateRevision - c.GetCreateRevision()
	case etcdserverpb.Compare_MOD:
		d = kv.ModRevision - c.GetModRevision()
	case etcdserverpb.Compare_LEASE:
		d = kv.Lease - c.GetLease()
	case etcdserverpb.Compare_VALUE:
		d = int64(strings.Compare(string(kv.Value), string(c.GetValue())))
	}
	switch c.Result {
	case etcdserverpb.Compare_EQUAL:
		return d == 0
	case etcdserverpb.Compare_NOT_EQUAL:
		return d != 0
	case etcdserverpb.Compare_GREATER:
		return d > 0
	}
	return d < 0
}

// fails reports whether any operation in path would fail. gone collects the keys that earlier
// operations delete.
func (t *txn) fails(path []step, gone map[string]bool) bool {
	for _, s := range path {
		if p := s.op.GetRequestPut(); p != nil && (t.putFails(p) || (p.IgnoreValue || p.IgnoreLease) && gone[string(p.Key)]) {
			return true
		}
		if d := s.op.GetRequestDeleteRange(); d != nil {
			for _, k := range t.live(d.Key, d.RangeEnd) {
				gone[k] = true
			}
		}
		if t.fails(s.nested, gone) {
			return true
		}
	}
	return false
}

func (t *txn) run(path []step) {
	for _, s := range path {
		if p := s.op.GetRequestPut(); p != nil {
			t.put(p)
		}
		if d := s.op.GetRequestDeleteRange(); d != nil {
			t.delete(d)
		}
		t.run(s.nested)
	}
}

// At returns the keys that exist at a revision, in the order of a member's answer.
func (m *Model) At(revision int64) []*mvccpb.KeyValue {
	var out []*mvccpb.KeyValue
	for _, vs := range m.keys {
		for i := len(vs) - 1; i >= 0; i-- {
			if vs[i].ModRevision <= revision {
				if vs[i].Version > 0 {
					out = append(out, vs[i].KeyValue)
				}
				break
			}
		}
	}
	sort.Slice(out, func(i, j int) bool { return bytes.Compare(out[i].Key, out[j].Key) < 0 })
	return out
}

// record is a version that is still stored after a finished compaction. kept means that a
// reader sees it.
type record struct {
	version
	kept bool
}

// left returns the records up to a revision that exist after a finished compaction at
// compacted, in the order of their revisions. anyKept reports whether a reader at the revision
// sees any.
func (m *Model) left(compacted, revision int64) (left []record, anyKept bool) {
	for _, vs := range m.keys {
		atC, atR := newest(vs, compacted), newest(vs, revision)
		for i, v := range vs {
			gone := v.ModRevision <= compacted && i != atC
			if v.Version == 0 { // a tombstone exactly at the compaction remains, even if the key is put again
				gone = v.ModRevision < compacted
			}
			kept := i == atR && v.Version > 0
			anyKept = anyKept || kept
			if !gone && v.ModRevision <= revision {
				left = append(left, record{v, kept})
			}
		}
	}
	slices.SortFunc(left, func(a, b record) int {
		if a.ModRevision != b.ModRevision {
			return int(a.ModRevision - b.ModRevision)
		}
		return int(a.sub - b.sub)
	})
	return left, anyKept
}

// encode appends the record in its stored form, after its revision.
func (r record) encode(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(r.ModRevision))
	b = append(b, '_')
	b = binary.BigEndian.AppendUint64(b, uint64(r.sub))
	kv := r.KeyValue
	if r.Version == 0 {
		b = append(b, 't')
		kv = &mvccpb.KeyValue{Key: r.Key}
	}
	value, err := kv.MarshalVT()
	if err != nil {
		panic(err) // encoding plain fields cannot fail
	}
	return append(b, value...)
}

// Hash returns the hash of the keys at a revision. It covers the records that remain after a finished
// compaction at compacted, in revision order, except for tombstones at compacted. If any key exists at the
// revision, or if the hash belongs to a compaction, it also skips the records up to compacted that a reader at the
// revision does not see.
func (m *Model) Hash(compacted, revision int64, compaction bool) uint32 {
	left, anyKept := m.left(compacted, revision)
	data := []byte("key")
	for _, r := range left {
		if r.ModRevision <= compacted && (anyKept || compaction) && !r.kept || r.ModRevision == compacted && r.Version == 0 {
			continue
		}
		data = r.encode(data)
	}
	return crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))
}

// InUse returns the bytes of all records that are not compacted.
func (m *Model) InUse() int64 {
	left, _ := m.left(m.Compacted, m.Revision)
	var data []byte
	for _, r := range left {
		data = r.encode(data)
	}
	return int64(len(data))
}

// newest returns the index of the newest version up to a revision, or -1.
func newest(vs []version, revision int64) int {
	for i := len(vs) - 1; i >= 0; i-- {
		if vs[i].ModRevision <= revision {
			return i
		}
	}
	return -1
}
