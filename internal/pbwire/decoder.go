package pbwire

import (
	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/etcdserverpb"
)

// Decoder decodes requests into memory that it reuses. It has room for the transactions of Kubernetes: one comparison, and
// one operation in each branch. Further parts are allocated.
//
// The results equal those of UnmarshalVTUnsafe, and alias the encoded bytes. Their messages are valid until the next
// call of the Decoder. One goroutine may use it at a time. The zero value is ready.
type Decoder struct {
	request          etcdserverpb.InternalRaftRequest
	txn              etcdserverpb.TxnRequest
	compare          etcdserverpb.Compare
	compares         [1]*etcdserverpb.Compare
	success, failure branch
}

// Replicated decodes an InternalRaftRequest.
func (d *Decoder) Replicated(b []byte) (*etcdserverpb.InternalRaftRequest, error) {
	d.request = etcdserverpb.InternalRaftRequest{}
	txn, b, found := cutField(b, fieldRequestTxn)
	if found {
		var err error
		if d.request.Txn, err = d.Txn(txn); err != nil {
			return nil, err
		}
	}
	return &d.request, d.request.UnmarshalVTUnsafe(b)
}

// Txn decodes a TxnRequest. It cuts the leading fields for which it has room. The generated decoder merges the
// remaining fields into the result, so the order of the fields affects only the speed.
func (d *Decoder) Txn(b []byte) (txn *etcdserverpb.TxnRequest, err error) {
	d.txn, d.compare = etcdserverpb.TxnRequest{}, etcdserverpb.Compare{}
	compare, b, found := cutField(b, fieldCompare)
	if found {
		if err := d.compare.UnmarshalVTUnsafe(compare); err != nil {
			return nil, err
		}
		d.txn.Compare = append(d.compares[:0], &d.compare)
	}
	if d.txn.Success, b, err = d.success.cut(b, fieldSuccess); err != nil {
		return nil, err
	}
	if d.txn.Failure, b, err = d.failure.cut(b, fieldFailure); err != nil {
		return nil, err
	}
	return &d.txn, d.txn.UnmarshalVTUnsafe(b)
}

// branch has the memory for the first operation of a branch.
type branch struct {
	ops   [1]*etcdserverpb.RequestOp
	op    etcdserverpb.RequestOp
	putOp etcdserverpb.RequestOp_RequestPut
	put   etcdserverpb.PutRequest
	getOp etcdserverpb.RequestOp_RequestRange
	get   etcdserverpb.RangeRequest
}

// cut decodes an operation if b begins with the given field, and returns the rest of b.
func (br *branch) cut(b []byte, field protowire.Number) (ops []*etcdserverpb.RequestOp, rest []byte, err error) {
	*br = branch{}
	op, rest, found := cutField(b, field)
	if !found {
		return nil, rest, nil
	}
	if beginsWith(op, fieldOpPut) {
		br.putOp.RequestPut, br.op.Request = &br.put, &br.putOp
	} else if beginsWith(op, fieldOpRange) {
		br.getOp.RequestRange, br.op.Request = &br.get, &br.getOp
	}
	return append(br.ops[:0], &br.op), rest, br.op.UnmarshalVTUnsafe(op)
}

// beginsWith reports whether b begins with the tag of a length-delimited field. The number must be below 16.
func beginsWith(b []byte, field protowire.Number) bool {
	return len(b) > 0 && uint64(b[0]) == protowire.EncodeTag(field, protowire.BytesType)
}

// cutField returns the value of the given field if b begins with all of it. Otherwise rest is b.
func cutField(b []byte, field protowire.Number) (value, rest []byte, found bool) {
	if beginsWith(b, field) {
		if value, n := protowire.ConsumeBytes(b[1:]); n >= 0 {
			return value, b[1+n:], true
		}
	}
	return nil, b, false
}
