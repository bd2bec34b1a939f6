package service

import (
	"go.uber.org/zap"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
)

// maxRevisionBytes is the default of Config.MaxRevisionBytes. All records of a revision go into one segment of the
// store. A segment holds 4 GiB with its index, and may already have 1 GiB. The remainder is for the keys and values
// of the request itself, and for writes between the check and the request's entry.
const maxRevisionBytes = 2560 << 20

// leastFreeMemory is the memory that deletes may always take. A member that is short of memory needs them.
const leastFreeMemory = 16 << 20

// smallDelete is a size of deleted names that fits leastFreeMemory, with up to wholeVisits keys.
const smallDelete = 256 << 10

// uncountedDelete is the memory up to which the deletes of a write do not count as pending. So a large delete does not
// cause the refusal of an Unlock.
const uncountedDelete = 8 << 10

// freeMemory returns the memory that the pending deletes may take. If they took more, the kernel would kill all
// members with the same limit, and again at each replay of the log.
func (s *Service) freeMemory() int64 { return max(s.c.Memory.Free(), leastFreeMemory) }

// mayOverflow reports whether a write may exceed MaxRevisionBytes or the free memory, so that a worker must measure it. copied is the size
// of the values that it copies. If the store is large enough for an overflow, fits estimates the deleted names.
func (s *Service) mayOverflow(copied int64, fits func(*mvcc.View, *mvcc.Room) bool) bool {
	v, left := s.c.Machine.View().Keys, s.c.MaxRevisionBytes-copied
	if v.MostDeleteMemory() > s.freeMemory() {
		left = min(left, smallDelete)
	}
	return left < 0 || v.InUse > left && !fits(v, &mvcc.Room{Bytes: left, Visits: wholeVisits})
}

// namesFit reports whether the names that a delete with a range end removes fit into room. It subtracts them from room.
func namesFit(v *mvcc.View, r *etcdserverpb.DeleteRangeRequest, room *mvcc.Room) bool {
	return len(r.GetRangeEnd()) == 0 || v.Fits(&etcdserverpb.RangeRequest{Key: r.Key, RangeEnd: r.RangeEnd, KeysOnly: true}, room)
}

// namesOfTxnFit is like namesFit, for the deletes in all branches of a transaction.
func namesOfTxnFit(v *mvcc.View, r *etcdserverpb.TxnRequest, room *mvcc.Room) bool {
	for _, branch := range [][]*etcdserverpb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range branch {
			if !namesFit(v, op.GetRequestDeleteRange(), room) || !namesOfTxnFit(v, op.GetRequestTxn(), room) {
				return false
			}
		}
	}
	return true
}

// overflows reports whether a transaction exceeds MaxRevisionBytes or the free memory in a view. It may walk the index.
func (s *Service) overflows(v *mvcc.View, r *etcdserverpb.TxnRequest) bool {
	most, free := s.c.MaxRevisionBytes, s.freeMemory()
	if v.MostDeleteMemory() > free && largerBranch(v, r, free, deleteMemory) > free {
		s.c.Logger.Warn("refused a delete that does not fit into the memory: delete the keys in parts", zap.Int64("free-bytes", free))
		return true
	}
	return v.InUse+machine.CopiedByTxn(v, r) > most && largerBranch(v, r, most, writtenBytes) > most
}

// memoryOfDeletes returns the memory that the deletes of a write take while they are applied, as walk measures it. It returns 0 up to
// uncountedDelete, and if a delete of all keys would fit.
// A long walk runs on a worker, because mayOverflow has reported such a write.
func (s *Service) memoryOfDeletes(walk func(v *mvcc.View, most int64) int64) int64 {
	v, free := s.c.Machine.View().Keys, s.freeMemory()
	if v.MostDeleteMemory() > free {
		if bytes := walk(v, free); bytes > uncountedDelete {
			return bytes
		}
	}
	return 0
}

// measure returns a size of one operation in bytes. It may stop counting when the size exceeds most.
type measure func(v *mvcc.View, op *etcdserverpb.RequestOp, most int64) int64

// writtenBytes measures tombstones and copied values.
func writtenBytes(v *mvcc.View, op *etcdserverpb.RequestOp, most int64) int64 {
	if d := op.GetRequestDeleteRange(); d != nil {
		return v.TombstoneBytes(d.Key, d.RangeEnd, most)
	}
	return machine.CopiedByPut(v, op.GetRequestPut())
}

// deleteMemory measures the memory that a delete takes while it is applied.
func deleteMemory(v *mvcc.View, op *etcdserverpb.RequestOp, most int64) int64 {
	if d := op.GetRequestDeleteRange(); d != nil {
		return v.DeleteMemory(d.Key, d.RangeEnd, most)
	}
	return 0
}

// largerBranch returns the size of the larger branch of a transaction.
// The comparisons are ignored, because their results may change. It stops counting when the size exceeds most.
func largerBranch(v *mvcc.View, r *etcdserverpb.TxnRequest, most int64, size measure) (larger int64) {
	for _, branch := range [][]*etcdserverpb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		var n int64
		for _, op := range branch {
			if n += size(v, op, most-n) + largerBranch(v, op.GetRequestTxn(), most-n, size); n > most {
				return n
			}
		}
		larger = max(larger, n)
	}
	return larger
}
