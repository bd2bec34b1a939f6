package backup

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/leasepb"
	"etcd.alt/api/version"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/bolt"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/member"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
)

// Snapshot is the state in a store as a snapshot file. The store must not change until the
// file is written.
type Snapshot struct {
	version string
	store   *store.Store
	applied store.Applied
	members *member.View
	users   *auth.View
	// compacted is the revision of the last compaction, if there was one.
	compacted    int64
	hasCompacted bool
	marker       int64 // see mvcc.Marker

	plan bolt.Plan
	last int64  // the revision of the last record; known once the keys are planned
	rest func() // may be nil; see NewPaced
	work int    // since the last rest
}

// New prepares the snapshot of a store, for the version of etcd that this program is compatible with, or for 3.6 if
// that is the version of the cluster. It scans the store once to compute the layout of the file.
func New(s *store.Store) (*Snapshot, error) { return NewPaced(context.Background(), s, nil) }

// NewPaced is New for a store of a running member. The callback rest, if set, is called regularly, both by NewPaced and
// while the file is written. It may sleep to leave processor time to requests. If ctx ends, NewPaced returns its cause.
func NewPaced(ctx context.Context, s *store.Store, rest func()) (*Snapshot, error) {
	return newFor(ctx, s, "", rest)
}

// NewFor is New for an earlier version, such as "3.6.0". Members of that version refuse a later cluster version, so the
// cluster version in the file is lowered to target. If ctx ends, NewFor returns its cause.
func NewFor(ctx context.Context, s *store.Store, target string) (*Snapshot, error) {
	return newFor(ctx, s, target, nil)
}

// previousVersion is the oldest version of upstream that can share a cluster with this program. A member of that version
// refuses a file of a later one.
const previousVersion = "3.6.0"

// newFor prepares a snapshot of the version target. If target is "", the version follows that of the cluster.
func newFor(ctx context.Context, s *store.Store, target string, rest func()) (*Snapshot, error) {
	f := &Snapshot{store: s, version: target, rest: rest}
	var err error
	if f.applied, _, err = s.Applied(); err != nil {
		return nil, err
	}
	if f.members, err = machine.LoadMembers(s); err != nil {
		return nil, err
	}
	if target == "" {
		if f.version = version.Storage; f.members.Version == previousVersion {
			f.version = previousVersion
		}
	}
	wanted, _ := version.Parse(f.version)
	if is, ok := version.Parse(f.members.Version); ok && wanted.Less(is) {
		f.members.Version = wanted.String()
	}
	users, err := auth.Load(s)
	if err != nil {
		return nil, err
	}
	f.users = users.View()
	if f.compacted, f.hasCompacted, err = mvcc.Compacted(s); err != nil {
		return nil, err
	}
	if f.marker, err = mvcc.Marker(s); err != nil {
		return nil, err
	}
	f.plan, err = bolt.NewPlan(func(w *bolt.Writer) error {
		return f.buckets(w, func(func(key, value []byte) error) error { return f.planKeys(ctx, w) })
	})
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	return f, nil
}

// Bytes returns the size of the file.
func (f *Snapshot) Bytes() int64 { return f.plan.Bytes() + sha256.Size }

// WriteTo writes the file to w, in pieces that need not have the same size.
func (f *Snapshot) WriteTo(w io.Writer) (int64, error) {
	sum := sha256.New()
	if err := bolt.Write(io.MultiWriter(w, sum), f.plan, f.content); err != nil {
		return 0, fmt.Errorf("backup: %w", err)
	}
	if _, err := w.Write(sum.Sum(nil)); err != nil {
		return 0, err
	}
	return f.Bytes(), nil
}

// WriteDatabase writes the file without the SHA-256, as members send it to each other.
func (f *Snapshot) WriteDatabase(w io.Writer) error { return bolt.Write(w, f.plan, f.content) }

// Version returns the storage version in the file, such as "3.7.0".
func (f *Snapshot) Version() string { return f.version }

// Members returns the members of the cluster.
func (f *Snapshot) Members() *member.View { return f.members }

func (f *Snapshot) content(w *bolt.Writer) error { return f.buckets(w, f.keys) }

// buckets writes the buckets in the order of their names. The callback keys writes or plans the records.
func (f *Snapshot) buckets(w *bolt.Writer, keys func(put func(key, value []byte) error) error) error {
	for _, bucket := range []struct {
		name  string
		write func(put func(key, value []byte) error) error
	}{
		{alarmBucket, f.alarms},
		{authBucket, f.authentication},
		{rolesBucket, f.roles},
		{usersBucket, f.writeUsers},
		{clusterBucket, f.cluster},
		{keyBucket, keys},
		{leaseBucket, f.leases},
		{membersBucket, f.writeMembers},
		{removedBucket, f.removed},
		{metaBucket, f.meta},
	} {
		if err := w.Bucket(bucket.name); err != nil {
			return err
		}
		if err := bucket.write(w.Put); err != nil {
			return fmt.Errorf("bucket %q: %w", bucket.name, err)
		}
	}
	return nil
}

func (f *Snapshot) alarms(put func(key, value []byte) error) error {
	var keys [][]byte
	for _, a := range f.members.Alarms {
		key, err := (&etcdserverpb.AlarmMember{MemberID: a.MemberID, Alarm: a.Type}).MarshalVT()
		if err != nil {
			return err
		}
		keys = append(keys, key)
	}
	slices.SortFunc(keys, slices.Compare)
	for _, key := range keys {
		if err := put(key, nil); err != nil {
			return err
		}
	}
	return nil
}

func (f *Snapshot) authentication(put func(key, value []byte) error) error {
	enabled := []byte{0}
	if f.users.Enabled {
		enabled[0] = 1
	}
	if err := put([]byte(enabledKey), enabled); err != nil {
		return err
	}
	return put([]byte(authRevisionKey), binary.BigEndian.AppendUint64(nil, f.users.Revision))
}

func (f *Snapshot) roles(put func(key, value []byte) error) error {
	_, roles := f.users.Stored()
	for _, r := range roles {
		value, err := r.MarshalVT()
		if err == nil {
			err = put(r.Name, value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *Snapshot) writeUsers(put func(key, value []byte) error) error {
	users, _ := f.users.Stored()
	for _, u := range users {
		value, err := u.MarshalVT()
		if err == nil {
			err = put(u.Name, value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *Snapshot) cluster(put func(key, value []byte) error) error {
	if v := f.members.Version; v != "" {
		if err := put([]byte(clusterVersionKey), []byte(v)); err != nil {
			return err
		}
	}
	if f.members.Downgrade == "" {
		return nil
	}
	value, err := json.Marshal(downgrade{f.members.Downgrade, true})
	if err != nil {
		return err
	}
	return put([]byte(downgradeKey), value)
}

// downgrade is the target version of a downgrade, in upstream's format.
type downgrade struct {
	Target  string `json:"target-version"`
	Enabled bool   `json:"enabled"`
}

// Work is counted in bytes. restWork is the work between two calls of rest, and takes 0.2 ms at most. recordWork is the cost
// of finding a record, which is added to its size.
const (
	restWork   = 64 << 10
	recordWork = 512
)

// worked counts a record of this size, and calls rest when restWork is reached.
func (f *Snapshot) worked(bytes int) {
	if f.work += recordWork + bytes; f.rest != nil && f.work >= restWork {
		f.rest()
		f.work = 0
	}
}

// keys writes the records. An upstream member takes its current revision from the newest record, or
// from the compacted revision if that is later. If both are below the store's revision, keys adds
// an empty record at that revision.
func (f *Snapshot) keys(put func(key, value []byte) error) error {
	records := f.store.Records(store.Revision{}, store.Revision{})
	defer records.Close()
	var last int64
	var key []byte
	for records.Next() {
		value, err := records.Value()
		if err != nil {
			return err
		}
		f.worked(len(value))
		if err := f.putMarker(last, records.Revision().Main, put); err != nil {
			return err
		}
		last = records.Revision().Main
		key = appendRevision(key[:0], records.Revision())
		if records.Tombstone() {
			key = append(key, tombstoneMark)
		}
		if err := put(key, value); err != nil {
			return err
		}
	}
	if err := records.Close(); err != nil {
		return err
	}
	return f.markRevision(last, put)
}

// planKeys replaces the method keys while the file is planned. It needs only the size of each record, which
// it reads from Store.Entries.
func (f *Snapshot) planKeys(ctx context.Context, w *bolt.Writer) error {
	entries := f.store.Entries(store.Revision{}, store.Revision{})
	defer entries.Close()
	var last int64
	var key []byte
	for entries.Next() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		entry, err := entries.Value()
		if err != nil {
			return err
		}
		size, err := mvcc.RecordSize(entry, entries.Tombstone())
		if err != nil {
			return err
		}
		f.worked(len(entry))
		if err := f.putMarker(last, entries.Revision().Main, w.Put); err != nil {
			return err
		}
		last = entries.Revision().Main
		key = appendRevision(key[:0], entries.Revision())
		if entries.Tombstone() {
			key = append(key, tombstoneMark)
		}
		if err := w.PutSize(key, size); err != nil {
			return err
		}
	}
	if err := entries.Close(); err != nil {
		return err
	}
	return f.markRevision(last, w.Put)
}

// putMarker puts the empty record of f.marker if its revision is between those of two records.
func (f *Snapshot) putMarker(last, next int64, put func(key, value []byte) error) error {
	if last < f.marker && f.marker < next {
		return put(appendRevision(nil, store.Revision{Main: f.marker}), nil)
	}
	return nil
}

// markRevision puts an empty record at the present revision if neither the last record nor the compaction has that revision.
func (f *Snapshot) markRevision(last int64, put func(key, value []byte) error) error {
	if err := f.putMarker(last, math.MaxInt64, put); err != nil {
		return err
	}
	last = max(last, f.marker)
	f.last = last
	if now := f.applied.Revision; now > max(last, 1) && (!f.hasCompacted || now > f.compacted) {
		return put(appendRevision(nil, store.Revision{Main: now}), nil)
	}
	return nil
}

// leases writes the leases without their checkpoints. Upstream's etcd would renew a lease only to the remaining TTL in the
// file, but answer with the full TTL.
func (f *Snapshot) leases(put func(key, value []byte) error) error {
	leases := f.store.Space(store.SpaceLease, nil)
	defer leases.Close()
	for leases.Next() {
		value, err := leases.Value()
		f.worked(len(value))
		if err == nil {
			value, err = withFullTTL(value)
		}
		if err == nil {
			err = put(leases.Key(), value)
		}
		if err != nil {
			return err
		}
	}
	return leases.Close()
}

func withFullTTL(record []byte) ([]byte, error) {
	var l leasepb.Lease
	if err := l.UnmarshalVT(record); err != nil || l.RemainingTTL == 0 {
		return record, err
	}
	l.RemainingTTL = 0
	return l.MarshalVT()
}

// hexID returns an id as upstream's files have it.
func hexID(id uint64) []byte { return strconv.AppendUint(nil, id, 16) }

func (f *Snapshot) writeMembers(put func(key, value []byte) error) error {
	members := slices.Clone(f.members.Members)
	slices.SortFunc(members, func(a, b member.Member) int { return slices.Compare(hexID(a.ID), hexID(b.ID)) })
	for _, m := range members {
		value, err := json.Marshal(m)
		if err == nil {
			err = put(hexID(m.ID), value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *Snapshot) removed(put func(key, value []byte) error) error {
	var ids [][]byte
	for _, id := range f.members.Removed {
		ids = append(ids, hexID(id))
	}
	slices.SortFunc(ids, slices.Compare)
	for _, id := range ids {
		if err := put(id, []byte("removed")); err != nil {
			return err
		}
	}
	return nil
}

// confState is the configuration of raft as upstream's files have it.
type confState struct {
	Voters         []uint64 `json:"voters,omitempty"`
	Learners       []uint64 `json:"learners,omitempty"`
	VotersOutgoing []uint64 `json:"voters_outgoing,omitempty"`
	LearnersNext   []uint64 `json:"learners_next,omitempty"`
	AutoLeave      bool     `json:"auto_leave"`
}

func (f *Snapshot) meta(put func(key, value []byte) error) error {
	c := f.applied.ConfState
	conf, err := json.Marshal(confState{c.GetVoters(), c.GetLearners(), c.GetVotersOutgoing(), c.GetLearnersNext(), c.GetAutoLeave()})
	if err != nil {
		return err
	}
	all := []struct {
		key   string
		value []byte
	}{
		{"confState", conf},
		{indexKey, binary.BigEndian.AppendUint64(nil, f.applied.Index)},
		{finishedCompactKey, appendRevision(nil, store.Revision{Main: f.compacted})},
		{scheduledCompactKey, appendRevision(nil, store.Revision{Main: f.compacted})},
		{storageVersionKey, []byte(f.version)},
		{termKey, binary.BigEndian.AppendUint64(nil, f.applied.Term)},
	}
	for _, m := range all {
		// Without finishedCompactKey a member repeats the compaction; this store may still have records that it
		// deletes. But if all records have earlier revisions, upstream 3.4 needs that key to find its revision.
		// Upstream does not repeat a compaction at revision 0, and would forget it.
		if m.key == scheduledCompactKey && !f.hasCompacted || m.key == finishedCompactKey && (!f.hasCompacted || 0 < f.compacted && f.compacted <= f.last) {
			continue
		}
		if err := put([]byte(m.key), m.value); err != nil {
			return err
		}
	}
	return nil
}
