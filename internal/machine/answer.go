package machine

import (
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/mvcc"
)

// Listings returns the listings of the records that were not read while the entry was applied. To read them after
// Caller.Done has returned, the caller must hold them until it has finished; see mvcc.Hold.
func (r *Result) Listings() []*mvcc.Listing { return r.appendListings(nil) }

func (r *Result) appendListings(to []*mvcc.Listing) []*mvcc.Listing {
	if r.Later != nil {
		to = append(to, r.Later)
	}
	if r.Range.Later != nil {
		to = append(to, r.Range.Later)
	}
	if r.Txn != nil {
		to = r.Txn.appendListings(to)
	}
	return to
}

// Listings does the same as Result.Listings.
func (t *TxnResult) Listings() []*mvcc.Listing { return t.appendListings(nil) }

func (t *TxnResult) appendListings(to []*mvcc.Listing) []*mvcc.Listing {
	for i := range t.Ops {
		to = t.Ops[i].appendListings(to)
	}
	return to
}

// Load reads the listed records, so that the result is complete.
func (r *Result) Load() error {
	if l := r.Later; l != nil {
		records, err := load(l)
		if err != nil {
			return err
		}
		if r.Later = nil; r.Deleted > 0 {
			r.PrevKVs = records
		} else if len(records) > 0 {
			r.PrevKV = records[0]
		}
	}
	if l := r.Range.Later; l != nil {
		records, err := load(l)
		if err != nil {
			return err
		}
		r.Range = mvcc.Result{KVs: records, Count: l.Count, More: l.More}
	}
	if r.Txn != nil {
		return r.Txn.Load()
	}
	return nil
}

// Load does the same as Result.Load.
func (t *TxnResult) Load() error {
	for i := range t.Ops {
		if err := t.Ops[i].Load(); err != nil {
			return err
		}
	}
	return nil
}

func load(l *mvcc.Listing) (records [][]byte, err error) {
	if err := l.Measure(); err != nil {
		return nil, err
	}
	err = l.Each(func(record []byte) error {
		records = append(records, record)
		return nil
	})
	return records, err
}

// Fits reports whether the records that operations read for their answer fit into room,
// whichever branches nested transactions take. It subtracts them from room.
func Fits(v *mvcc.View, ops []*etcdserverpb.RequestOp, room *mvcc.Room) bool {
	for _, op := range ops {
		fits := true
		switch o := op.GetRequest().(type) {
		case *etcdserverpb.RequestOp_RequestRange:
			fits = v.Fits(o.RequestRange, room)
		case *etcdserverpb.RequestOp_RequestPut:
			fits = FitsPut(v, o.RequestPut, room)
		case *etcdserverpb.RequestOp_RequestDeleteRange:
			fits = FitsDelete(v, o.RequestDeleteRange, room)
		case *etcdserverpb.RequestOp_RequestTxn:
			fits = Fits(v, o.RequestTxn.Success, room) && Fits(v, o.RequestTxn.Failure, room)
		}
		if !fits {
			return false
		}
	}
	return true
}

// FitsPut is like Fits, for a put.
func FitsPut(v *mvcc.View, r *etcdserverpb.PutRequest, room *mvcc.Room) bool {
	return !r.PrevKv || v.Fits(&etcdserverpb.RangeRequest{Key: r.Key}, room)
}

// FitsDelete is like Fits, for a delete.
func FitsDelete(v *mvcc.View, r *etcdserverpb.DeleteRangeRequest, room *mvcc.Room) bool {
	return !r.PrevKv || v.Fits(&etcdserverpb.RangeRequest{Key: r.Key, RangeEnd: r.RangeEnd}, room)
}

// Chosen returns the operations that a transaction would run in a view. A nested transaction is
// replaced by the operations of its chosen branch. wanted is as for ReadTxn.
func Chosen(v *mvcc.View, r *etcdserverpb.TxnRequest, wanted func() error) ([]*etcdserverpb.RequestOp, error) {
	p, err := choose(v, r, wanted)
	if err != nil {
		return nil, err
	}
	return p.flatten(nil), nil
}

func (p *path) flatten(to []*etcdserverpb.RequestOp) []*etcdserverpb.RequestOp {
	for i, op := range p.ops {
		if n := p.nested[i]; n != nil {
			to = n.flatten(to)
		} else {
			to = append(to, op)
		}
	}
	return to
}

// AnswerBytes returns an upper bound for the bytes of the records in the answer to ops, as far as the view has their
// keys and sizes. It stops counting when the bound exceeds most. Nested transactions are ignored; Chosen flattens them.
// wanted is as for ReadTxn.
func AnswerBytes(v *mvcc.View, ops []*etcdserverpb.RequestOp, most int64, wanted func() error) (n int64, err error) {
	puts, deletes := false, false
	for _, op := range ops {
		q := op.GetRequestRange()
		if q != nil && (puts || deletes) {
			q = widened(q, puts)
		}
		puts, deletes = puts || op.GetRequestPut() != nil, deletes || op.GetRequestDeleteRange() != nil
		if put := op.GetRequestPut(); put.GetPrevKv() {
			q = &etcdserverpb.RangeRequest{Key: put.Key}
		} else if del := op.GetRequestDeleteRange(); del.GetPrevKv() {
			q = &etcdserverpb.RangeRequest{Key: del.Key, RangeEnd: del.RangeEnd}
		}
		if q != nil && n <= most {
			if err := wanted(); err != nil {
				return 0, err
			}
			n += v.AnswerBytes(q, most-n)
		}
	}
	return n, nil
}

// widened returns a request for the estimate of a range that follows writes of its transaction. puts means that one of them is a put.
func widened(q *etcdserverpb.RangeRequest, puts bool) *etcdserverpb.RangeRequest {
	if q.SortOrder == etcdserverpb.RangeRequest_NONE && q.MinModRevision|q.MaxModRevision|q.MinCreateRevision|q.MaxCreateRevision == 0 {
		return q
	}
	q = proto.CloneOf(q)
	// The writes change which keys come first. With this order, any key may be within the limit.
	q.SortOrder, q.SortTarget = etcdserverpb.RangeRequest_ASCEND, etcdserverpb.RangeRequest_MOD
	if puts { // a put may raise the revisions of a key above these bounds
		q.MinModRevision, q.MinCreateRevision = 0, 0
	}
	return q
}

// Held estimates the bytes of memory that the listings for ops need while the answer is read. Only ranges that are
// sorted or filtered count. It stops counting when the sum exceeds most. Nested transactions are ignored; Chosen flattens them.
func Held(v *mvcc.View, ops []*etcdserverpb.RequestOp, most int64) (n int64) {
	for _, op := range ops {
		if r := op.GetRequestRange(); r != nil && n <= most {
			n += v.Held(r)
		}
	}
	return n
}

// Largest is the request of a batch that has made the most changes.
type Largest struct {
	Data []byte // the data of the request's log entry
	// Result is set only if the request succeeded, a client of this member waits for it, and Result.Listings is empty.
	// It must not be modified.
	Result  *Result
	changes int64
}

// Exceeds reports whether l has made more changes than o, or o has no request.
func (l Largest) Exceeds(o Largest) bool { return o.Data == nil || l.changes > o.changes }
