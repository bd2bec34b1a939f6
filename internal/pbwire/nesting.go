package pbwire

import (
	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/errs"
)

// The fields of a TxnRequest with its branches, and the field of a RequestOp with a transaction.
const (
	fieldSuccess protowire.Number = 2
	fieldFailure protowire.Number = 3
	fieldTxn     protowire.Number = 4
)

// MostNested limits the levels of nested transactions, whatever --max-txn-ops allows. Each level takes stack
// in the decoder, and a stack overflow ends the process.
const MostNested = 10_000

// CheckReplicated is CheckNesting for the transaction in an encoded InternalRaftRequest, with the limit MostNested.
func CheckReplicated(request []byte) error {
	return eachField(request, func(field protowire.Number, txn []byte) error {
		if field != fieldRequestTxn {
			return nil
		}
		return CheckNesting(txn, MostNested)
	})
}

// CheckNesting returns errs.TooManyOps if an encoded TxnRequest has more levels of nested
// transactions than most or MostNested. Call it before the generated decoder, which follows a message to any depth.
//
// It returns another error for a field that it cannot parse. The decoder accepts some such fields, and
// would continue where the check has stopped.
func CheckNesting(txn []byte, most int) error {
	return eachField(txn, func(field protowire.Number, op []byte) error {
		if field != fieldSuccess && field != fieldFailure {
			return nil
		}
		return eachField(op, func(field protowire.Number, nested []byte) error {
			switch {
			case field != fieldTxn:
				return nil
			case most <= 0:
				return errs.TooManyOps
			}
			return CheckNesting(nested, min(most, MostNested)-1)
		})
	})
}

// Elements returns the number of comparisons and operations in an encoded TxnRequest, including nested ones. The
// request must have passed CheckNesting.
func Elements(txn []byte) (n int) {
	_ = eachField(txn, func(field protowire.Number, op []byte) error { // CheckNesting has found any error
		if n++; field != fieldSuccess && field != fieldFailure {
			return nil
		}
		return eachField(op, func(field protowire.Number, nested []byte) error {
			if field == fieldTxn {
				n += Elements(nested)
			}
			return nil
		})
	})
	return n
}

// eachField calls fn for the length-delimited fields of a message. It returns the first error of fn or of
// the encoding.
func eachField(b []byte, fn func(field protowire.Number, value []byte) error) error {
	for len(b) > 0 {
		field, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]
		if n = protowire.ConsumeFieldValue(field, typ, b); n < 0 {
			return protowire.ParseError(n)
		}
		if typ == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(b)
			if err := fn(field, value); err != nil {
				return err
			}
		}
		b = b[n:]
	}
	return nil
}
