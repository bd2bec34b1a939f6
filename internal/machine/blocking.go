package machine

import (
	"bytes"
	"slices"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/pbwire"
)

// MayBlock reports whether the next Apply may take long for an encoded request: the request touches many keys, or reads a
// record that is not in the cache. wanted is as for Apply. MayBlock reads no file. It must not run concurrently with Apply or Replace.
//
// The result also holds after other requests of the same batch. Rarely, the cache evicts the record before Apply reads it.
func (m *Machine) MayBlock(request []byte, wanted func(id uint64) bool) bool {
	if pbwire.TouchesMany(request) {
		return true
	}
	if !pbwire.MayRead(request) {
		return false
	}
	r, err := m.decoder.Replicated(request)
	if err != nil {
		return false // applyRequest handles it
	}
	v := m.View().Keys
	for _, c := range r.Txn.GetCompare() {
		if c.Target == etcdserverpb.Compare_VALUE && !v.Cached(c.Key) {
			return true
		}
	}
	if !wanted(requestID(r)) {
		return false // only the member of the caller reads records for the answer
	}
	return readsStore(v, r.Range, r.Put, r.DeleteRange) || r.Txn != nil && txnReadsStore(v, r.Txn)
}

// txnReadsStore reports whether the answer to a transaction may need a record that is not in the cache. The transaction must
// name single keys only, and have no nested one.
func txnReadsStore(v *mvcc.View, r *etcdserverpb.TxnRequest) bool {
	reads := func(op *etcdserverpb.RequestOp) bool {
		return readsStore(v, op.GetRequestRange(), op.GetRequestPut(), op.GetRequestDeleteRange())
	}
	return slices.ContainsFunc(r.Success, reads) || slices.ContainsFunc(r.Failure, reads) && !getsOnlyConflict(v, r)
}

// getsOnlyConflict reports whether a transaction compares one key, gets only that key if it fails, and succeeds in v. Such an
// update fails only after an earlier change in its batch, and the records of a batch are in memory.
func getsOnlyConflict(v *mvcc.View, r *etcdserverpb.TxnRequest) bool {
	if len(r.Compare) != 1 || len(r.Failure) != 1 || r.Compare[0].Target == etcdserverpb.Compare_VALUE {
		return false
	}
	get := r.Failure[0].GetRequestRange()
	if get == nil || get.Revision > 0 || !bytes.Equal(get.Key, r.Compare[0].Key) {
		return false
	}
	holds, _ := compare(v, r.Compare[0], always) // the later comparison reports errors
	return holds
}

// readsStore reports whether the answer to an operation on a single key may need a record that is not in the cache. Any
// of the requests may be nil.
func readsStore(v *mvcc.View, get *etcdserverpb.RangeRequest, put *etcdserverpb.PutRequest, del *etcdserverpb.DeleteRangeRequest) bool {
	return get != nil && (get.Revision > 0 || !v.Cached(get.Key)) ||
		put.GetPrevKv() && !v.Cached(put.Key) ||
		del.GetPrevKv() && !v.Cached(del.Key)
}
