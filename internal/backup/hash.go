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
// revision; 0 stands for the newest. A negative revision has no records. Errors: errs.Compacted, errs.FutureRev.
func (f *File) HashKV(revision int64) (mvcc.Hash, error) {
	h := mvcc.Hash{Compacted: -1}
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
	kept, newest, err := f.keptRecords(h.Compacted, revision)
	if err != nil {
		return h, err
	}
	newest = max(newest, h.Compacted, 1)
	h.Revision = revision
	switch {
	case revision == 0:
		h.Revision = newest
	case revision > newest:
		return h, errs.FutureRev
	case revision > 0 && revision < h.Compacted:
		return h, errs.Compacted
	}
	sum := crc32.New(castagnoli)
	sum.Write([]byte(keyBucket))
	place := -1
	err = f.records(func(r store.Revision, _ bool, key, value []byte) error {
		switch place++; {
		case r.Main > h.Revision:
		case place < len(kept) && !kept[place]:
		default:
			sum.Write(key)
			sum.Write(value)
		}
		return nil
	})
	h.Hash = sum.Sum32()
	return h, err
}

// keptRecords returns the revision of the newest record, and a flag for each record up to the compacted revision. The flag is
// set if the record is the live one of its key at revision. If no key is live there, the compacted revision
// counts instead, as in mvcc.
func (f *File) keptRecords(compacted, revision int64) (kept []bool, newest int64, err error) {
	live := map[string]int{} // the position of the key's record in the file
	place, old := -1, 0
	err = f.records(func(r store.Revision, tombstone bool, _, value []byte) error {
		place, newest = place+1, r.Main
		if revision > 0 && r.Main > revision {
			return nil
		}
		var kv mvccpb.KeyValue
		if err := kv.UnmarshalVTUnsafe(value); err != nil {
			return fmt.Errorf("revision %v: %w", r, err)
		}
		if r.Main <= compacted {
			old++
		}
		if tombstone {
			delete(live, string(kv.Key))
		} else if old > 0 { // otherwise there are no flags, and the keys are not needed
			live[string(kv.Key)] = place
		}
		return nil
	})
	if err != nil {
		return nil, 0, err
	}
	if len(live) == 0 && old > 0 && revision != compacted {
		return f.keptRecords(compacted, compacted)
	}
	kept = make([]bool, old)
	for _, place := range live {
		if place < old {
			kept[place] = true
		}
	}
	return kept, newest, nil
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
