package machine

import (
	"fmt"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/mvcc"
)

// Quota limits the bytes of all records that are not compacted. 0 or less means no limit.
type Quota int64

// putOverhead is the number of bytes that the quota check charges for a put, in addition to its key and value.
const putOverhead = 256

// CostOfGrant is the number of bytes that the quota check charges for granting a lease.
const CostOfGrant = 64

// CostOfPut returns the bytes that the quota check charges for a put. A value that IgnoreValue
// keeps is not included.
func CostOfPut(r *etcdserverpb.PutRequest) int64 {
	return putOverhead + int64(len(r.Key)) + int64(len(r.Value))
}

// CostOfTxn returns the cost of the more expensive branch of a transaction; 0 if neither puts a
// key.
func CostOfTxn(r *etcdserverpb.TxnRequest) int64 {
	return max(costOfOps(r.Success), costOfOps(r.Failure))
}

func costOfOps(ops []*etcdserverpb.RequestOp) (cost int64) {
	for _, op := range ops {
		switch {
		case op.GetRequestPut() != nil:
			cost += CostOfPut(op.GetRequestPut())
		case op.GetRequestTxn() != nil:
			cost += CostOfTxn(op.GetRequestTxn())
		}
	}
	return cost
}

// CopiedByPut estimates how many bytes a put writes in addition to its cost. With ignore_value it writes the
// present value again.
func CopiedByPut(v *mvcc.View, r *etcdserverpb.PutRequest) int64 {
	if !r.GetIgnoreValue() {
		return 0
	}
	return v.RecordSize(r.Key)
}

// CopiedByTxn is like CopiedByPut, for the branch of a transaction that copies more.
func CopiedByTxn(v *mvcc.View, r *etcdserverpb.TxnRequest) (most int64) {
	for _, branch := range [][]*etcdserverpb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		var n int64
		for _, op := range branch {
			n += CopiedByPut(v, op.GetRequestPut()) + CopiedByTxn(v, op.GetRequestTxn())
		}
		most = max(most, n)
	}
	return most
}

// Exceeded reports whether a request of this cost would reach or exceed the quota if inUse bytes are already used.
// A request without cost never does.
func (q Quota) Exceeded(inUse, cost int64) bool {
	return q > 0 && cost > 0 && inUse+cost >= int64(q)
}

// over reports whether a request of this cost exceeds the quota. The request is applied
// nevertheless, because quotas may differ between members. unlessOver then answers it with
// errs.NoSpace, and the member raises the alarm.
func (m *Machine) over(cost int64) bool { return m.options.Quota.Exceeded(m.keys.InUse(), cost) }

// ErrOverQuota wraps errs.NoSpace, which is the error that a client gets. It means that this
// member's own quota is exceeded, not that an alarm is raised.
var ErrOverQuota = fmt.Errorf("%w", errs.NoSpace)

func (m *Machine) unlessOver(over bool, err error) error {
	if err == nil && over {
		m.overQuota++
		return ErrOverQuota
	}
	return err
}
