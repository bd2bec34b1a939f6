package service

import (
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
)

// maxRevisionBytes is the default of Config.MaxRevisionBytes. All records of a revision go into one segment of the
// store. A segment holds 4 GiB with its index, and may already have 1 GiB. The remainder is for the keys and values
// of the request itself, and for writes between the check and the request's entry.
const maxRevisionBytes = 2560 << 20

// mayOverflow reports whether a write may exceed MaxRevisionBytes, so that a worker must measure it. copied is the size
// of the values that it copies. If the store is large enough for an overflow, fits estimates the deleted names.
func (s *Service) mayOverflow(copied int64, fits func(*mvcc.View, *mvcc.Room) bool) bool {
	v, left := s.c.Machine.View().Keys, s.c.MaxRevisionBytes-copied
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

// overflows reports whether a transaction exceeds MaxRevisionBytes in a view. It may walk the index.
func (s *Service) overflows(v *mvcc.View, r *etcdserverpb.TxnRequest) bool {
	most := s.c.MaxRevisionBytes
	return v.InUse+machine.CopiedByTxn(v, r) > most && revisionBytes(v, r, most) > most
}

// revisionBytes returns the size of the tombstones and the copied values in the larger branch of a transaction.
// The comparisons are ignored, because their results may change. It stops counting when the size exceeds most.
func revisionBytes(v *mvcc.View, r *etcdserverpb.TxnRequest, most int64) (larger int64) {
	for _, branch := range [][]*etcdserverpb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		var n int64
		for _, op := range branch {
			n += machine.CopiedByPut(v, op.GetRequestPut()) + revisionBytes(v, op.GetRequestTxn(), most-n)
			if d := op.GetRequestDeleteRange(); d != nil {
				n += v.TombstoneBytes(d.Key, d.RangeEnd, most-n)
			}
			if n > most {
				return n
			}
		}
		larger = max(larger, n)
	}
	return larger
}
