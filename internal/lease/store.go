package lease

import (
	"encoding/binary"
	"fmt"

	"etcd.alt/api/leasepb"
	"etcd.alt/internal/store"
)

// Load reads the leases from a store. The caller then attaches their keys with Move.
func Load(from *store.Store) (*State, error) {
	s := newState()
	records := from.Space(store.SpaceLease, nil)
	defer records.Close()
	for records.Next() {
		key := records.Key()
		if len(key) != 8 {
			return nil, fmt.Errorf("lease: a lease with a key of %d bytes", len(key))
		}
		id := int64(binary.BigEndian.Uint64(key))
		value, err := records.Value()
		if err != nil {
			return nil, fmt.Errorf("lease %x: %w", uint64(id), err)
		}
		var stored leasepb.Lease
		if err := stored.UnmarshalVT(value); err != nil {
			return nil, fmt.Errorf("lease %x: %w", uint64(id), err)
		}
		if stored.ID != id || id == 0 {
			return nil, fmt.Errorf("lease %x is stored as %x", uint64(stored.ID), uint64(id))
		}
		s.leases.Set(id, Lease{ID: id, TTL: stored.TTL, Remaining: stored.RemainingTTL})
	}
	if err := records.Close(); err != nil {
		return nil, fmt.Errorf("lease: %w", err)
	}
	return s, nil
}

// leaseBytes is the memory of a lease in a tree with half-full nodes.
const leaseBytes = 80

// LoadMemory returns about the bytes that the result of Load takes, without keys.
func LoadMemory(from *store.Store) (n int64, err error) {
	records := from.Space(store.SpaceLease, nil)
	for records.Next() {
		n += leaseBytes
	}
	if err := records.Close(); err != nil {
		return 0, fmt.Errorf("lease: %w", err)
	}
	return n, nil
}

// Grant creates a lease. The caller has checked that the ID is free and the TTL valid.
func (s *State) Grant(b *store.Batch, id, ttl int64) Lease {
	l := Lease{ID: id, TTL: ttl}
	s.write(b, l)
	s.note(l, Granted)
	return l
}

// Checkpoint stores the remaining TTL of a lease; 0 means the full TTL. It ignores a lease that
// does not exist.
func (s *State) Checkpoint(b *store.Batch, id, remaining int64) {
	l, ok := s.leases.Lookup(id)
	if !ok {
		return
	}
	if remaining < 0 || remaining >= l.TTL {
		remaining = 0
	}
	if l.Remaining != remaining {
		l.Remaining = remaining
		s.write(b, l)
	}
	s.note(l, Checkpointed)
}

// Revoke deletes a lease, and detaches its keys. The caller deletes them from the keyspace.
func (s *State) Revoke(b *store.Batch, id int64) {
	l, ok := s.leases.Delete(id)
	if !ok {
		return
	}
	s.detachAll(id)
	b.Delete(store.SpaceLease, binary.BigEndian.AppendUint64(nil, uint64(id)))
	s.note(l, Revoked)
}

func (s *State) write(b *store.Batch, l Lease) {
	s.leases.Set(l.ID, l)
	stored := leasepb.Lease{ID: l.ID, TTL: l.TTL, RemainingTTL: l.Remaining}
	value, err := stored.MarshalVT()
	if err != nil {
		panic(err) // encoding three numbers cannot fail
	}
	b.Set(store.SpaceLease, binary.BigEndian.AppendUint64(nil, uint64(l.ID)), value)
}

func (s *State) note(l Lease, k Kind) {
	s.changes = append(s.changes, Change{l, k})
	s.moved = true
}
