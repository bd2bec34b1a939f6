package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"etcd.alt/api/authpb"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/leasepb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/member"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/space/free"
	"etcd.alt/internal/store"
)

// Options describes how the restored state differs from the snapshot.
type Options struct {
	// Members are the members of the new cluster.
	Members []member.Member
	// BumpRevision is added to the revision of the snapshot. If the sum is at least the last revision of the
	// old cluster, clients see no revision twice.
	BumpRevision uint64
	// MarkCompacted makes the restored revision the compacted one. Watches that ask for an earlier
	// revision are cancelled, and their clients read the keys again.
	MarkCompacted bool
}

var errNoKeys = errors.New("the file has no bucket \"key\": it is not a snapshot of etcd")

// batchBytes is the size at which a batch is committed. The storage engine reuses the memory of small
// batches.
const batchBytes = 512 << 10

// RequireRoom returns an error if it is certain that a store with the state of the file does not fit into dir. Only the records
// count, which a store does not compress. The file may be far larger, because it has free pages.
func (f *File) RequireRoom(dir string) error {
	if free.Require(dir, f.Bytes()) == nil {
		return nil
	}
	var records int64
	_, err := f.db.ForEach(keyBucket, func(_, value []byte) error {
		records += int64(len(value))
		return nil
	})
	if err != nil {
		return f.wrap(err)
	}
	return free.Require(dir, records)
}

// Restore writes the state of a snapshot into an empty store, as the first state of a new
// cluster.
func (f *File) Restore(to *store.Store, o Options) (store.Applied, error) {
	return f.write(to, func(r *restoring) error {
		r.fullTTL = true
		if err := r.readData(context.Background()); err != nil {
			return err
		}
		if o.BumpRevision > 1<<62-uint64(r.applied.Revision) {
			return fmt.Errorf("revision %d cannot be raised by %d", r.applied.Revision, o.BumpRevision)
		}
		r.applied.Revision += int64(o.BumpRevision)
		if o.MarkCompacted {
			r.compacted = r.applied.Revision
		}
		if o.MarkCompacted && o.BumpRevision > 0 {
			r.marker = r.applied.Revision // so the hashes equal those of a member that upstream's etcdutl has restored
		}
		// The new cluster has no version yet. The store counts as the state after the first entries
		// of its log, which add the members.
		r.members = member.View{Members: o.Members, Alarms: r.members.Alarms}
		r.applied.Index, r.applied.Term = uint64(len(o.Members)), 1
		return nil
	})
}

// Convert writes the state of a member's database into an empty store, with the cluster that
// the member belongs to. correct, if set, may change the members. It is called before the keys are read, so it can
// refuse a large database at once.
// If ctx ends, Convert returns its cause.
func (f *File) Convert(ctx context.Context, to *store.Store, correct func(*member.View) error) (store.Applied, error) {
	return f.write(to, func(r *restoring) error {
		if r.applied.Index == 0 || len(r.members.Members) == 0 {
			return errors.New("the database names no applied entry or no members, as with upstream 3.4 before its first key: " +
				"delete the data if it is not needed, or start upstream's etcd, put a key, and stop it")
		}
		if correct != nil {
			if err := correct(&r.members); err != nil {
				return err
			}
		}
		return r.readData(ctx)
	})
}

// write puts the state of the file into a store. It calls fill between readCluster and the last commit. fill must call
// readData, and may alter the members, the applied position and the compacted revision.
func (f *File) write(to *store.Store, fill func(*restoring) error) (store.Applied, error) {
	r := restoring{file: f, store: to, batch: to.NewBatch(), compacted: -1}
	err := r.readCluster()
	if err == nil {
		err = fill(&r)
	}
	if err == nil {
		err = r.finish()
	}
	r.batch.Discard()
	if err != nil {
		return store.Applied{}, f.wrap(err)
	}
	return r.applied, nil
}

// restoring has the progress of writing a snapshot file into a store.
type restoring struct {
	file      *File
	store     *store.Store
	batch     *store.Batch
	applied   store.Applied
	members   member.View
	marker    int64 // the revision of the last empty record; 0 for none
	compacted int64 // -1 if there was no compaction
	fullTTL   bool  // the checkpoints of leases are dropped
}

// readCluster reads the members, the alarms, the applied position and the compacted revision. It writes nothing.
func (r *restoring) readCluster() error {
	for _, bucket := range []struct {
		name string
		add  func(key, value []byte) error
	}{{metaBucket, r.meta}, {alarmBucket, r.alarm}, {clusterBucket, r.cluster}, {membersBucket, r.member}, {removedBucket, r.removed}} {
		if _, err := r.file.db.ForEach(bucket.name, bucket.add); err != nil {
			return err
		}
	}
	slices.Sort(r.members.Removed)
	return nil
}

// readData writes the users, the records and the leases into the store, and finds the revision.
func (r *restoring) readData(ctx context.Context) error {
	if err := r.users(); err != nil {
		return err
	}
	found, err := r.each(keyBucket, func(key, value []byte) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return r.record(key, value)
	})
	if err != nil {
		return err
	}
	if !found {
		return errNoKeys
	}
	if _, err := r.each(leaseBucket, r.lease); err != nil {
		return err
	}
	r.applied.Revision = max(r.applied.Revision, r.compacted, 1)
	return nil
}

func (r *restoring) finish() error {
	if r.compacted >= 0 {
		mvcc.SetCompacted(r.batch, r.compacted)
	}
	if r.marker != 0 && r.marker <= r.compacted {
		mvcc.SetMarker(r.batch, r.marker)
	}
	slices.SortFunc(r.members.Members, func(a, b member.Member) int { return cmp.Compare(a.ID, b.ID) })
	r.applied.ConfState = r.members.ConfState()
	if err := machine.SaveMembers(r.batch, &r.members); err != nil {
		return err
	}
	return r.batch.Commit()
}

// each calls add with the keys of a bucket, and commits batches of batchBytes.
func (r *restoring) each(bucket string, add func(key, value []byte) error) (found bool, err error) {
	return r.file.db.ForEach(bucket, func(key, value []byte) error {
		if err := add(key, value); err != nil {
			return err
		}
		if r.batch.Bytes() < batchBytes {
			return nil
		}
		err := r.batch.Commit()
		r.batch = r.store.NewBatch()
		return err
	})
}

func (r *restoring) record(key, value []byte) error {
	rev, tombstone, err := parseRevision(key)
	if err != nil {
		return err
	}
	r.applied.Revision = rev.Main
	if len(value) == 0 { // an empty record only marks the revision; see markRevision and mvcc.Marker
		r.marker = rev.Main
		return nil
	}
	return mvcc.SetRecord(r.batch, rev, tombstone, value)
}

func (r *restoring) meta(key, value []byte) (err error) {
	switch string(key) {
	case scheduledCompactKey:
		var rev store.Revision
		rev, _, err = parseRevision(value)
		r.compacted = rev.Main
	case indexKey:
		r.applied.Index, err = number(value)
	case termKey:
		r.applied.Term, err = number(value)
	}
	return err
}

func number(value []byte) (uint64, error) {
	if len(value) != 8 {
		return 0, fmt.Errorf("%x is not a number of 8 bytes", value)
	}
	return binary.BigEndian.Uint64(value), nil
}

func (r *restoring) cluster(key, value []byte) error {
	switch string(key) {
	case clusterVersionKey:
		r.members.Version = string(value)
	case downgradeKey:
		var d downgrade
		if err := json.Unmarshal(value, &d); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		if d.Enabled {
			r.members.Downgrade = d.Target
		}
	}
	return nil
}

func (r *restoring) member(key, value []byte) error {
	var m member.Member
	if err := json.Unmarshal(value, &m); err != nil {
		return fmt.Errorf("member %s: %w", key, err)
	}
	if !bytes.Equal(key, hexID(m.ID)) {
		return fmt.Errorf("member %x is stored as %s", m.ID, key)
	}
	r.members.Members = append(r.members.Members, m)
	return nil
}

func (r *restoring) removed(key, _ []byte) error {
	id, err := strconv.ParseUint(string(key), 16, 64)
	r.members.Removed = append(r.members.Removed, id)
	return err
}

func (r *restoring) lease(key, value []byte) (err error) {
	var l leasepb.Lease
	if err := l.UnmarshalVT(value); err != nil {
		return fmt.Errorf("lease %x: %w", key, err)
	}
	if len(key) != 8 || l.ID != int64(binary.BigEndian.Uint64(key)) || l.ID == 0 {
		return fmt.Errorf("lease %x is stored as %x", uint64(l.ID), key)
	}
	if r.fullTTL {
		if value, err = withFullTTL(value); err != nil {
			return fmt.Errorf("lease %x: %w", key, err)
		}
	}
	r.batch.Set(store.SpaceLease, key, value)
	return nil
}

func (r *restoring) alarm(key, _ []byte) error {
	a, err := parseAlarm(key)
	r.members.Alarms = append(r.members.Alarms, a)
	return err
}

func parseAlarm(key []byte) (member.Alarm, error) {
	var a etcdserverpb.AlarmMember
	if err := a.UnmarshalVT(key); err != nil {
		return member.Alarm{}, fmt.Errorf("alarm %x: %w", key, err)
	}
	return member.Alarm{MemberID: a.MemberID, Type: a.Alarm}, nil
}

func (r *restoring) users() error {
	var enabled bool
	var revision uint64
	var users []*authpb.User
	var roles []*authpb.Role
	for _, bucket := range []struct {
		name string
		add  func(key, value []byte) error
	}{
		{authBucket, func(key, value []byte) error {
			switch string(key) {
			case enabledKey:
				enabled = len(value) == 1 && value[0] == 1
			case authRevisionKey:
				if len(value) != 8 {
					return fmt.Errorf("%s has %d bytes", key, len(value))
				}
				revision = binary.BigEndian.Uint64(value)
			}
			return nil
		}},
		{usersBucket, func(key, value []byte) error {
			u := &authpb.User{}
			users = append(users, u)
			return u.UnmarshalVT(value)
		}},
		{rolesBucket, func(key, value []byte) error {
			role := &authpb.Role{}
			roles = append(roles, role)
			return role.UnmarshalVT(value)
		}},
	} {
		if _, err := r.file.db.ForEach(bucket.name, bucket.add); err != nil {
			return err
		}
	}
	if revision == 0 && len(users)+len(roles) == 0 {
		return nil
	}
	return auth.Restore(r.batch, enabled, revision, users, roles)
}
