package service

import (
	"fmt"
	"math"
	"slices"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/memory"
	"etcd.alt/internal/mvcc"
)

// Memory has the methods of memory.Limiter by which a Service refuses requests. They must not block.
type Memory interface {
	Free() int64
	Admit(bytes int64) bool
	AdmitDelete(tombstones int64) bool
	Trouble() string
}

// unlimitedMemory is the default of Config.Memory.
type unlimitedMemory struct{}

func (unlimitedMemory) Free() int64            { return math.MaxInt64 }
func (unlimitedMemory) Admit(int64) bool       { return true }
func (unlimitedMemory) AdmitDelete(int64) bool { return true }
func (unlimitedMemory) Trouble() string        { return "" }

// itemMemory is about the bytes that a lease, or a key without its name, keeps in memory.
const itemMemory = 128

// memoryOfPut returns about the bytes that a put keeps in memory. Its value does not count, because the cache is limited.
func memoryOfPut(r *etcdserverpb.PutRequest) int64 { return itemMemory + int64(len(r.Key)) }

// memoryOfTxn is like memoryOfPut, for the larger branch of a transaction.
func memoryOfTxn(r *etcdserverpb.TxnRequest) int64 {
	return largerBranch(nil, r, math.MaxInt64, func(_ *mvcc.View, op *etcdserverpb.RequestOp, _ int64) int64 {
		if put := op.GetRequestPut(); put != nil {
			return memoryOfPut(put)
		}
		return 0
	})
}

// refusesDelete reports whether the memory lacks room for the tombstones of a delete. After a compaction at the current revision,
// it has room. One key with a lease may always be deleted, so that clients can release locks; MemoryReserve covers its tombstone.
func (s *Service) refusesDelete(r *etcdserverpb.DeleteRangeRequest) bool {
	v := s.c.Machine.View().Keys
	return !s.c.Memory.AdmitDelete(v.TombstoneMemory) && (len(r.RangeEnd) > 0 || v.LiveWithoutLease(r.Key))
}

// refusesAnyDelete is like refusesDelete, for the deletes in all branches of a transaction.
func (s *Service) refusesAnyDelete(r *etcdserverpb.TxnRequest) bool {
	refuses := func(op *etcdserverpb.RequestOp) bool {
		d := op.GetRequestDeleteRange()
		return d != nil && s.refusesDelete(d) || s.refusesAnyDelete(op.GetRequestTxn())
	}
	return r != nil && (slices.ContainsFunc(r.Success, refuses) || slices.ContainsFunc(r.Failure, refuses))
}

// MemoryReserve returns the memory for the end of the leases, unless that is little. An expiry cannot be refused like a delete.
// The largest lease deletes all its keys in one revision. The others leave tombstones, but free their own copies of the names.
func (s *Service) MemoryReserve() memory.Reserve {
	leases := s.c.Machine.View().Leases
	l := leases.Largest()
	largest, others := mvcc.RevokeMemory(l.Keys, l.NameBytes), int64(leases.AttachedKeys()-l.Keys)*mvcc.TombstoneOverhead
	switch bytes := largest + others; {
	case bytes <= leastFreeMemory:
		return memory.Reserve{}
	case largest > others:
		return memory.Reserve{Bytes: bytes, Purpose: fmt.Sprintf("the end of lease %016x", l.ID)}
	default:
		return memory.Reserve{Bytes: bytes, Purpose: fmt.Sprintf("the expiry of %d keys", leases.AttachedKeys())}
	}
}
