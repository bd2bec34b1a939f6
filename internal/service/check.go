package service

import (
	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/mvcc"
)

// Requests are validated before they are proposed or executed.

func checkRange(r *etcdserverpb.RangeRequest) error {
	if len(r.Key) == 0 {
		return errs.EmptyKey
	}
	if r.SortOrder < etcdserverpb.RangeRequest_NONE || r.SortOrder > etcdserverpb.RangeRequest_DESCEND ||
		r.SortTarget < etcdserverpb.RangeRequest_KEY || r.SortTarget > etcdserverpb.RangeRequest_VALUE {
		return errs.InvalidSortOption
	}
	return nil
}

func checkPut(r *etcdserverpb.PutRequest) error {
	switch {
	case len(r.Key) == 0:
		return errs.EmptyKey
	case r.IgnoreValue && len(r.Value) > 0:
		return errs.ValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return errs.LeaseProvided
	}
	return nil
}

// checkTxn checks a transaction and its nested ones. The parameter most limits the entries of each
// list. The limit of a nested transaction is that of its parent, less the length of the parent's
// longest list.
func checkTxn(r *etcdserverpb.TxnRequest, most int) error {
	if err := checkOps(r, most); err != nil {
		return err
	}
	for _, branch := range [][]*etcdserverpb.RequestOp{r.Success, r.Failure} {
		if len(branch) == 0 || len(branch) == 1 && branch[0].GetRequestTxn() == nil {
			continue // a conflict needs two operations
		}
		if _, err := writesOf(branch); err != nil {
			return err
		}
	}
	return nil
}

func checkOps(r *etcdserverpb.TxnRequest, most int) error {
	n := max(len(r.Compare), len(r.Success), len(r.Failure))
	if n > most {
		return errs.TooManyOps
	}
	for _, c := range r.Compare {
		if len(c.Key) == 0 {
			return errs.EmptyKey
		}
	}
	for _, branch := range [][]*etcdserverpb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			if err := checkOp(op, most-n); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkOp(op *etcdserverpb.RequestOp, most int) error {
	switch op := op.GetRequest().(type) {
	case *etcdserverpb.RequestOp_RequestRange:
		return checkRange(op.RequestRange)
	case *etcdserverpb.RequestOp_RequestPut:
		return checkPut(op.RequestPut)
	case *etcdserverpb.RequestOp_RequestDeleteRange:
		if len(op.RequestDeleteRange.Key) == 0 {
			return errs.EmptyKey
		}
		return nil
	case *etcdserverpb.RequestOp_RequestTxn:
		return checkOps(op.RequestTxn, most)
	}
	return errs.KeyNotFound // an operation without a request
}

// writes has the keys that a list of operations may change.
type writes struct {
	puts    map[string]bool
	deletes mvcc.Ranges
}

// delete adds a delete. An open-ended one (range_end "\0") conflicts with no put. Upstream has
// always behaved that way, so such a delete and a put may share a revision.
func (w *writes) delete(r *etcdserverpb.DeleteRangeRequest) {
	if len(r.RangeEnd) == 1 && r.RangeEnd[0] == 0 {
		return
	}
	w.deletes.Add(r.Key, r.RangeEnd)
}

// put adds a put. It refuses a key that is already put or deleted.
func (w *writes) put(key string) error {
	if w.puts[key] || w.deletes.Has([]byte(key)) {
		return errs.DuplicateKey
	}
	w.puts[key] = true
	return nil
}

// writesOf collects the keys that a branch may change. It refuses a branch that puts a key
// twice, or puts a key that it deletes. Both branches of a nested transaction count as
// executed, but do not conflict with each other. A nested delete is not checked against the
// puts of earlier nested transactions.
func writesOf(ops []*etcdserverpb.RequestOp) (*writes, error) {
	w := &writes{puts: map[string]bool{}}
	for _, op := range ops {
		if d := op.GetRequestDeleteRange(); d != nil {
			w.delete(d)
		}
	}
	for _, op := range ops {
		if t := op.GetRequestTxn(); t != nil {
			if err := w.nest(t); err != nil {
				return nil, err
			}
		}
	}
	for _, op := range ops {
		if p := op.GetRequestPut(); p != nil {
			if err := w.put(string(p.Key)); err != nil {
				return nil, err
			}
		}
	}
	return w, nil
}

// nest adds the keys that a nested transaction may change.
func (w *writes) nest(t *etcdserverpb.TxnRequest) error {
	then, err := writesOf(t.Success)
	if err != nil {
		return err
	}
	otherwise, err := writesOf(t.Failure)
	if err != nil {
		return err
	}
	for _, branch := range []*writes{then, otherwise} {
		for key := range branch.puts {
			if w.puts[key] || w.deletes.Has([]byte(key)) {
				return errs.DuplicateKey
			}
		}
	}
	for _, branch := range []*writes{then, otherwise} {
		for key := range branch.puts {
			w.puts[key] = true
		}
		w.deletes.AddAll(&branch.deletes)
	}
	return nil
}

// plainReads reports whether every operation of both branches is a range, so that the
// transaction need not go through the log, and whether all of them may be answered without a
// barrier.
func plainReads(r *etcdserverpb.TxnRequest) (readOnly, serializable bool) {
	serializable = true
	for _, branch := range [][]*etcdserverpb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			g := op.GetRequestRange()
			if g == nil {
				return false, false
			}
			serializable = serializable && g.Serializable
		}
	}
	return true, serializable
}

// highestRevision returns the highest revision at which a range in either branch reads, or 0.
func highestRevision(r *etcdserverpb.TxnRequest) (revision int64) {
	for _, branch := range [][]*etcdserverpb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			revision = max(revision, op.GetRequestRange().GetRevision())
		}
	}
	return revision
}
