package datadir

import (
	"errors"
	"fmt"
	"io"

	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
)

// Send makes a verified copy of the store, and returns its last entry and a reader in the format of Archive.
// Closing the reader deletes the copy in the background, as by Retire.
func (d *Data) Send(failed func(error)) (store.Applied, io.ReadCloser, error) {
	c, err := d.Copy(d.copies)
	if err != nil {
		return store.Applied{}, nil, err
	}
	if err = c.closeStore(); err == nil {
		var r *archive
		if r, err = newArchive(d.directory.fs, c.dir); err == nil {
			return c.Applied, d.temporary(r, failed), nil
		}
	}
	return store.Applied{}, nil, errors.Join(err, c.remove())
}

// ReceiveReplacement is Receive for Replace. It also makes a store if the one in force was received at the same entry:
// a repair may be repeated before the cluster has logged another entry. If the log begins after index, it returns an error without
// reading r, and the caller may try a newer state.
func (d *Data) ReceiveReplacement(index, term uint64, r io.Reader) error {
	if prev := d.Recovered.Prev.Index; index < prev {
		return fmt.Errorf("the state ends at entry %d, and the log of this member begins after entry %d", index, prev)
	}
	return d.receiveBy(index, term, d.unpacker(r))
}

// Replace puts the store from ReceiveReplacement at (index, term) in force, before raft is started on this
// data. Afterwards the caller must close the data, and may open it again.
//
// The identity, the votes and the log stay, so the member has forgotten nothing that it has promised to the others:
// entries that it has acknowledged still count towards their majority. The received store is the result of applying
// the committed entries up to index. If the log has that entry, the member continues with the log as it is. If not,
// the log is reset to begin after index, as after a snapshot from the leader. Any entries that the log had from
// index on conflict with committed ones.
func (d *Data) Replace(index, term uint64) error {
	r := d.Recovered
	in, err := d.Take(index, term)
	if err != nil {
		return err
	}
	has := r.Prev.Term
	if at := index - r.Prev.Index; at > uint64(len(r.Entries)) {
		has = 0
	} else if at > 0 {
		has = r.Entries[at-1].GetTerm()
	}
	if has != term {
		if index <= max(r.HardState.GetCommit(), d.Applied.Index) { // the commit index on disk may lag
			return errors.Join(fmt.Errorf("entry %d has term %d in the state and term %d in the log of this member, where it is committed", index, term, has), d.drop(in.in))
		}
		a, _, err := in.Store.Applied()
		if err == nil {
			err = d.Log.Append(wal.Batch{Installing: &wal.Installing{Index: index, Term: term, ConfState: a.ConfState}})
		}
		if err == nil {
			err = d.Log.Sync()
		}
		if err != nil {
			return errors.Join(err, d.drop(in.in))
		}
	}
	old, err := d.Switch(in, nil)
	if err != nil {
		return store.Join(err, in.Store.Close())
	}
	return old.Close() // the next start deletes it
}
