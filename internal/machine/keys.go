package machine

import (
	"errors"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/mvcc"
)

// onDisk returns err unchanged if it is nil or a client error. Any other error means that this member could not
// read a value, and is made fatal.
func onDisk(err error) error {
	var e *errs.Error
	if err == nil || errors.As(err, &e) {
		return err
	}
	return &fatalError{err}
}

// checkPut returns the reason to refuse a put, before anything is changed.
func (m *Machine) checkPut(r *etcdserverpb.PutRequest) error {
	if r.Lease != 0 {
		if _, ok := m.leases.Get(r.Lease); !ok {
			return errs.LeaseNotFound
		}
	}
	if r.IgnoreValue || r.IgnoreLease {
		if _, ok := m.keys.Exists(r.Key); !ok {
			return errs.KeyNotFound
		}
	}
	return nil
}

func (m *Machine) put(r *etcdserverpb.PutRequest, room *mvcc.Room, res *Result) error {
	if err := m.checkPut(r); err != nil {
		return err
	}
	return m.doPut(r, room, res)
}

// doPut writes a put that was checked. room limits the reads for its answer; it is nil if no
// client of this member waits for one.
func (m *Machine) doPut(r *etcdserverpb.PutRequest, room *mvcc.Room, res *Result) error {
	value, lease := r.Value, r.Lease
	var err error
	if r.PrevKv && room != nil {
		if res.PrevKV, res.Later, err = m.keys.Before(r.Key, room); err != nil {
			return onDisk(err)
		}
	}
	if r.IgnoreValue {
		old, err := m.keys.Get(r.Key)
		if err != nil {
			return onDisk(err)
		}
		value = mvcc.Value(old)
	}
	if r.IgnoreLease {
		lease, _ = m.keys.Exists(r.Key)
	}
	m.keys.Put(r.Key, value, lease)
	m.tally.Puts++
	m.tally.PutBytes += uint64(len(r.Key) + len(value))
	return nil
}

// deleteRange deletes keys. room is as for doPut.
func (m *Machine) deleteRange(r *etcdserverpb.DeleteRangeRequest, room *mvcc.Room, res *Result) error {
	if !r.PrevKv {
		room = nil
	}
	m.tally.Deletes++
	deleted, records, err := m.keys.DeleteRange(r.Key, r.RangeEnd, room)
	res.Deleted, res.PrevKVs, res.Later = deleted, records.KVs, records.Later
	return onDisk(err)
}

// readRange answers a range for a client of this member.
func (m *Machine) readRange(r *etcdserverpb.RangeRequest, room *mvcc.Room, res *Result) error {
	var err error
	m.tally.Ranges++
	res.Range, err = m.keys.Read(r, room)
	return onDisk(err)
}
