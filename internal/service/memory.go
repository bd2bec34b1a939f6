package service

import (
	"fmt"
	"math"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/memory"
	"etcd.alt/internal/mvcc"
)

// Memory has the methods of memory.Limiter by which a Service refuses requests. They must not block.
type Memory interface {
	Free() int64
	Admit(bytes int64) bool
	Trouble() string
}

// unlimitedMemory is the default of Config.Memory.
type unlimitedMemory struct{}

func (unlimitedMemory) Free() int64      { return math.MaxInt64 }
func (unlimitedMemory) Admit(int64) bool { return true }
func (unlimitedMemory) Trouble() string  { return "" }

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

// MemoryReserve returns the memory for the end of the lease with the most keys, unless that is little. An expiry deletes
// all keys in one revision, and cannot be refused like a large delete.
func (s *Service) MemoryReserve() memory.Reserve {
	l := s.c.Machine.View().Leases.Largest()
	if bytes := mvcc.RevokeMemory(l.Keys, l.NameBytes); bytes > leastFreeMemory {
		return memory.Reserve{Bytes: bytes, Purpose: fmt.Sprintf("the end of lease %016x", l.ID)}
	}
	return memory.Reserve{}
}
