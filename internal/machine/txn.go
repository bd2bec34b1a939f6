package machine

import (
	"bytes"
	"cmp"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/mvcc"
)

// TxnResult is the result of a transaction.
type TxnResult struct {
	Succeeded bool
	// Ops has one result for each operation of the branch that was taken.
	Ops []OpResult
}

// OpResult is the result of one operation. Its Revision is in the header of the operation's
// response. A nested transaction has Txn set.
type OpResult struct {
	Kind Kind // Range, Put, DeleteRange or Txn
	Result
}

// path is the branch that a transaction takes. It is found before anything is changed. nested
// has the paths of nested transactions, by their place in the branch.
type path struct {
	succeeded bool
	ops       []*etcdserverpb.RequestOp
	nested    map[int]*path
}

// txn runs a transaction. Its comparisons, including those of nested transactions, see the state before the
// transaction. All errors are found before the first change.
func (m *Machine) txn(r *etcdserverpb.TxnRequest, room *mvcc.Room, res *Result) error {
	now := m.keys.Now()
	p, err := choose(now, r, always)
	if err != nil {
		return err
	}
	if err := m.checkPath(now, p, &mvcc.Ranges{}); err != nil {
		return err
	}
	res.Txn = &TxnResult{}
	before := m.tally.operations()
	err = m.run(p, room, res.Txn)
	if m.tally.operations() > before+1 {
		m.tally.Txns++
	}
	return err
}

// ReadTxn answers a transaction with only ranges, in a view. Small ranges are read at once. The
// others are listed in Range.Later, which the caller closes. budget limits the memory of the
// lists, as for View.List. ReadTxn calls wanted between long steps, and stops with its error.
func ReadTxn(v *mvcc.View, r *etcdserverpb.TxnRequest, budget int, wanted func() error) (*TxnResult, error) {
	p, err := choose(v, r, wanted)
	if err != nil {
		return nil, err
	}
	res := &TxnResult{Succeeded: p.succeeded, Ops: make([]OpResult, len(p.ops))}
	for _, op := range p.ops {
		if err := v.CheckRange(op.GetRequestRange()); err != nil {
			return nil, err
		}
	}
	room, ahead := mvcc.NewRoom(), v.ReadAhead()
	for i, op := range p.ops {
		ahead.Before(i, len(p.ops), func(w *mvcc.Window, step int) { newForecast(w, v, &room).op(p.ops[step]) })
		o := &res.Ops[i]
		o.Kind, o.Revision = Range, v.Revision
		o.Range, err = v.Read(op.GetRequestRange(), &room, &budget)
		if o.Range.Later != nil {
			err = wanted()
		}
		if err != nil {
			return nil, err
		}
	}
	mvcc.Chain(res.Listings())
	return res, nil
}

// always is the argument wanted for an entry, which is applied even if its call has ended.
func always() error { return nil }

// choose evaluates the comparisons of r, and of the transactions nested in the
// branch that it takes, in one view. wanted is as for ReadTxn.
func choose(v *mvcc.View, r *etcdserverpb.TxnRequest, wanted func() error) (*path, error) {
	p := &path{succeeded: true}
	ahead := v.ReadAhead()
	for i, c := range r.Compare {
		ahead.Before(i, len(r.Compare), func(w *mvcc.Window, step int) { newForecast(w, v, nil).compare(r.Compare[step]) })
		ok, err := compare(v, c, wanted)
		if err != nil {
			return nil, err
		}
		if !ok {
			p.succeeded = false
			break
		}
	}
	p.ops = r.Success
	if !p.succeeded {
		p.ops = r.Failure
	}
	ahead = v.ReadAhead()
	for i, op := range p.ops {
		if t := op.GetRequestTxn(); t != nil {
			ahead.Before(i, len(p.ops), func(w *mvcc.Window, step int) { newForecast(w, v, nil).txn(p.ops[step].GetRequestTxn()) })
			n, err := choose(v, t, wanted)
			if err != nil {
				return nil, err
			}
			if p.nested == nil {
				p.nested = map[int]*path{}
			}
			p.nested[i] = n
		}
	}
	return p, nil
}

// checkPath returns the first error that the operations would have. gone has the keys that earlier operations of
// the path delete: a put that keeps a value or a lease needs an existing key. (Most transactions that delete and
// put the same key are refused earlier, but that check misses a delete of an open-ended range.)
func (m *Machine) checkPath(now *mvcc.View, p *path, gone *mvcc.Ranges) error {
	for i, op := range p.ops {
		var err error
		switch {
		case op.GetRequestPut() != nil:
			put := op.GetRequestPut()
			err = m.checkPut(put)
			if err == nil && (put.IgnoreValue || put.IgnoreLease) && gone.Has(put.Key) {
				err = errs.KeyNotFound
			}
		case op.GetRequestDeleteRange() != nil:
			gone.Add(op.GetRequestDeleteRange().Key, op.GetRequestDeleteRange().RangeEnd)
		case op.GetRequestRange() != nil:
			err = now.CheckRange(op.GetRequestRange())
		case op.GetRequestTxn() != nil:
			err = m.checkPath(now, p.nested[i], gone)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// run makes the changes and reads of a path. If room is nil, it skips the reads: no client of
// this member waits for them.
func (m *Machine) run(p *path, room *mvcc.Room, res *TxnResult) error {
	res.Succeeded = p.succeeded
	res.Ops = make([]OpResult, len(p.ops))
	ahead := m.keys.ReadAhead()
	for i, op := range p.ops {
		ahead.Before(i, len(p.ops), func(w *mvcc.Window, step int) { newForecast(w, m.keys.Now(), room).op(p.ops[step]) })
		o := &res.Ops[i]
		var err error
		switch {
		case op.GetRequestRange() != nil:
			o.Kind = Range
			if room != nil {
				err = m.readRange(op.GetRequestRange(), room, &o.Result)
			}
		case op.GetRequestPut() != nil:
			o.Kind = Put
			err = m.doPut(op.GetRequestPut(), room, &o.Result)
		case op.GetRequestDeleteRange() != nil:
			o.Kind = DeleteRange
			err = m.deleteRange(op.GetRequestDeleteRange(), room, &o.Result)
		case op.GetRequestTxn() != nil:
			o.Kind, o.Txn = Txn, &TxnResult{}
			err = m.run(p.nested[i], room, o.Txn)
		}
		if err != nil {
			return onDisk(err)
		}
		o.Revision = m.keys.Revision()
	}
	return nil
}

// compare evaluates a comparison. A comparison of a range must hold for each of its keys. An
// empty range counts as one key that does not exist. For a range, compare calls wanted at the first key, and after it has read a value.
func compare(v *mvcc.View, c *etcdserverpb.Compare, wanted func() error) (bool, error) {
	holds, none := true, true
	var err, unwanted error
	check := func(s mvcc.State, value []byte) bool {
		if len(c.RangeEnd) > 0 && (none || c.Target == etcdserverpb.Compare_VALUE) {
			if unwanted = wanted(); unwanted != nil {
				return false
			}
		}
		none, holds = false, compareState(c, s, value)
		return holds
	}
	if c.Target == etcdserverpb.Compare_VALUE {
		err = v.EachValue(c.Key, c.RangeEnd, func(value []byte) bool { return check(mvcc.State{}, value) })
	} else {
		err = v.Each(c.Key, c.RangeEnd, func(s mvcc.State) bool { return check(s, nil) })
	}
	if err != nil {
		return false, onDisk(err)
	}
	if unwanted != nil {
		return false, unwanted
	}
	if none {
		// A key that does not exist has no value to compare.
		return c.Target != etcdserverpb.Compare_VALUE && compareState(c, mvcc.State{}, nil), nil
	}
	return holds, nil
}

// compareState evaluates a comparison for one key. With an unknown c.Target, both sides count as equal. With an unknown
// c.Result, the comparison is true. Such requests have always been answered in this way.
func compareState(c *etcdserverpb.Compare, s mvcc.State, value []byte) bool {
	var order int
	switch c.Target {
	case etcdserverpb.Compare_VALUE:
		order = bytes.Compare(value, c.GetValue())
	case etcdserverpb.Compare_CREATE:
		order = cmp.Compare(s.Create, c.GetCreateRevision())
	case etcdserverpb.Compare_MOD:
		order = cmp.Compare(s.Mod, c.GetModRevision())
	case etcdserverpb.Compare_VERSION:
		order = cmp.Compare(s.Version, c.GetVersion())
	case etcdserverpb.Compare_LEASE:
		order = cmp.Compare(s.Lease, c.GetLease())
	}
	switch c.Result {
	case etcdserverpb.Compare_EQUAL:
		return order == 0
	case etcdserverpb.Compare_NOT_EQUAL:
		return order != 0
	case etcdserverpb.Compare_GREATER:
		return order > 0
	case etcdserverpb.Compare_LESS:
		return order < 0
	}
	return true
}
