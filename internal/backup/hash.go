package backup

import (
	"fmt"
	"hash/crc32"

	"etcd.alt/api/errs"
	"etcd.alt/api/mvccpb"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
)

// HashKV returns the hash that a member with the data of the file gives for its keys up to a
// revision; 0 stands for the newest. Errors: errs.Compacted, errs.FutureRev.
func (f *File) HashKV(revision int64) (mvcc.Hash, error) {
	h := mvcc.Hash{Compacted: -1}
	var newest int64
	if _, err := f.db.ForEach(metaBucket, func(key, value []byte) error {
		if string(key) != scheduledCompactKey {
			return nil
		}
		r, _, err := parseRevision(value)
		h.Compacted = r.Main
		return err
	}); err != nil {
		return h, f.wrap(err)
	}
	// kept has the newest record of each key that is live at the requested revision.
	kept := map[string]store.Revision{}
	if err := f.records(func(r store.Revision, tombstone bool, _, value []byte) error {
		newest = r.Main
		if revision > 0 && r.Main > revision {
			return nil
		}
		var kv mvccpb.KeyValue
		if err := kv.UnmarshalVT(value); err != nil {
			return fmt.Errorf("revision %v: %w", r, err)
		}
		if delete(kept, string(kv.Key)); !tombstone {
			kept[string(kv.Key)] = r
		}
		return nil
	}); err != nil {
		return h, err
	}
	newest = max(newest, h.Compacted, 1)
	h.Revision = revision
	switch {
	case revision == 0:
		h.Revision = newest
	case revision > newest:
		return h, errs.FutureRev
	case revision < h.Compacted:
		return h, errs.Compacted
	}
	left := map[store.Revision]bool{}
	for _, r := range kept {
		left[r] = true
	}
	sum := crc32.New(castagnoli)
	sum.Write([]byte(keyBucket))
	err := f.records(func(r store.Revision, tombstone bool, key, value []byte) error {
		switch {
		case r.Main > h.Revision:
		case r.Main <= h.Compacted && len(left) > 0 && !left[r]:
		case r.Main == h.Compacted && tombstone:
		default:
			sum.Write(key)
			sum.Write(value)
		}
		return nil
	})
	h.Hash = sum.Sum32()
	return h, err
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// records calls fn with each record, in the order of the revisions.
func (f *File) records(fn func(r store.Revision, tombstone bool, key, value []byte) error) error {
	found, err := f.db.ForEach(keyBucket, func(key, value []byte) error {
		r, tombstone, err := parseRevision(key)
		if err != nil {
			return err
		}
		return fn(r, tombstone, key, value)
	})
	if err == nil && !found {
		err = errNoKeys
	}
	if err != nil {
		return f.wrap(err)
	}
	return nil
}
