package state

import (
	"bytes"
	"errors"
	"fmt"

	"etcd.alt/api/mvccpb"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
)

// ErrForked is returned by Install for a snapshot that lacks entries that this member has
// applied. The snapshot is not installed.
var ErrForked = errors.New("the snapshot lacks what this member has committed: " +
	"a member was restored from an old copy of its data, or the old cluster still runs after --force-new-cluster")

// comparedRecords is the number of records of each state that are compared. They are taken from the
// end of the history, where diverged histories differ.
const comparedRecords = 16

// past is the history of a state.
type past struct {
	store               *store.Store
	revision, compacted int64
	read                int // the number of records read so far
}

// checkLineage calls descends for a received store at a revision, and the present state. It needs no index of that store.
func (s *State) checkLineage(next *store.Store, revision int64) error {
	compacted, _, err := mvcc.Compacted(next)
	if err != nil {
		return err
	}
	own := s.View().Keys
	return descends(
		&past{store: next, revision: max(revision, 1), compacted: compacted},
		&past{store: s.Data.Store(), revision: own.Revision, compacted: own.Compacted},
	)
}

// descends returns ErrForked if it finds that the history of the state next does not continue that
// of the state old. It checks at most comparedRecords records of each state, so it can miss a
// difference in other records.
//
// A revision always has the same content, so a record that both states have must be equal. A
// record may be missing in a state only if a compaction has deleted it.
func descends(next, old *past) error {
	end := old.revision
	if next.revision < end {
		return fmt.Errorf("%w (it ends at revision %d, and this member is at %d)", ErrForked, next.revision, end)
	}
	err := next.newest(end, func(r *store.Records, record []byte) (bool, error) {
		same, found, err := old.has(r, record)
		if err != nil || found || r.Revision().Main > old.compacted {
			return same, err
		}
		// old may lack the record because of a compaction, but not if it is still the newest version
		// of its key in next.
		needed, err := next.needs(r, record)
		return !needed, err
	})
	if err != nil {
		return err
	}
	return old.newest(end, func(r *store.Records, record []byte) (bool, error) {
		same, found, err := next.has(r, record)
		return same || !found && r.Revision().Main <= next.compacted, err
	})
}

// newest passes up to comparedRecords records at or below revision last to the callback fits, and
// returns ErrForked if it reports false for any of them. Because most records may be compacted, it
// searches ranges of revisions backwards from last, and doubles their length each time.
func (p *past) newest(last int64, fits func(*store.Records, []byte) (bool, error)) error {
	left := comparedRecords
	for end, length := last+1, int64(1); left > 0 && end > 0; length *= 2 {
		begin := max(end-length, 0)
		records := p.store.Records(store.Revision{Main: begin}, store.Revision{Main: end})
		for ; left > 0 && records.Next(); left-- {
			p.read++
			record, err := records.Value()
			ok := false
			if err == nil {
				ok, err = fits(records, record)
			}
			if err == nil && !ok {
				err = fmt.Errorf("%w (the change at revision %d differs; this member is at revision %d)", ErrForked, records.Revision().Main, last)
			}
			if err != nil {
				return errors.Join(err, records.Close())
			}
		}
		if err := records.Close(); err != nil {
			return err
		}
		end = begin
	}
	return nil
}

// has looks up a record of another state. It reports whether this state has a record at its
// revision, and whether it is the same.
func (p *past) has(r *store.Records, record []byte) (same, found bool, err error) {
	p.read++
	own, tombstone, err := p.store.Record(r.Revision(), nil)
	if errors.Is(err, store.ErrNotFound) {
		return false, false, nil
	}
	return err == nil && tombstone == r.Tombstone() && bytes.Equal(own, record), err == nil, err
}

// needs reports whether a record of this state is the newest one of its key.
func (p *past) needs(r *store.Records, record []byte) (bool, error) {
	if r.Tombstone() {
		return false, nil
	}
	var kv mvccpb.KeyValue
	if err := kv.UnmarshalVT(record); err != nil {
		return false, err
	}
	return mvcc.IsNewest(p.store, kv.Key, r.Revision())
}
