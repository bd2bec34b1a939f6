package pbwire

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"
)

// The fields that TouchesMany, MayRead, RevokedLease, CheckReplicated and Decoder follow.
const (
	fieldRequestRange  protowire.Number = 3 // of an InternalRaftRequest
	fieldRequestPut    protowire.Number = 4
	fieldRequestDelete protowire.Number = 5
	fieldRequestTxn    protowire.Number = 6
	fieldRequestRevoke protowire.Number = 9

	fieldFirstAuth    protowire.Number = 1000 // of an InternalRaftRequest
	fieldAuthenticate protowire.Number = 1012
	fieldLastAuth     protowire.Number = 1204

	fieldCompare protowire.Number = 1 // of a TxnRequest

	fieldOpRange  protowire.Number = 1 // of a RequestOp
	fieldOpPut    protowire.Number = 2
	fieldOpDelete protowire.Number = 3

	fieldRangeEnd     protowire.Number = 2 // of a RangeRequest and a DeleteRangeRequest
	fieldCompareEnd   protowire.Number = 64
	fieldPutPrevKV    protowire.Number = 4 // of a PutRequest
	fieldIgnoreValue  protowire.Number = 5
	fieldDeletePrevKV protowire.Number = 3 // of a DeleteRangeRequest
)

// errFound ends the walks of TouchesMany and MayRead.
var errFound = errors.New("pbwire: found the field")

// TouchesMany reports whether an encoded InternalRaftRequest may read or delete more keys than it names. That holds
// for a revocation, and for a request with a range end. TouchesMany also returns true for a nested transaction, for a put
// with ignore_value, which copies a value of any size, and for a request that it cannot parse. It returns true for all auth requests
// but logins, because a change of users or roles has all watchers checked again. It allocates nothing.
func TouchesMany(request []byte) bool {
	err := eachField(request, func(field protowire.Number, value []byte) error {
		switch field {
		case fieldRequestRange, fieldRequestDelete:
			return findField(value, fieldRangeEnd)
		case fieldRequestPut:
			return findField(value, fieldIgnoreValue)
		case fieldRequestTxn:
			return eachField(value, findManyInTxn)
		case fieldRequestRevoke:
			return errFound
		}
		if field >= fieldFirstAuth && field <= fieldLastAuth && field != fieldAuthenticate {
			return errFound
		}
		return nil
	})
	return err != nil
}

// MayRead reports whether an encoded InternalRaftRequest is a range, a transaction, or a write with prev_kv. It also returns
// true for a request that it cannot parse. It allocates nothing.
func MayRead(request []byte) bool {
	err := eachField(request, func(field protowire.Number, value []byte) error {
		switch field {
		case fieldRequestRange, fieldRequestTxn:
			return errFound
		case fieldRequestPut:
			return findField(value, fieldPutPrevKV)
		case fieldRequestDelete:
			return findField(value, fieldDeletePrevKV)
		}
		return nil
	})
	return err != nil
}

// findManyInTxn returns errFound if a field of a TxnRequest may touch many keys.
func findManyInTxn(field protowire.Number, value []byte) error {
	if field == fieldCompare {
		return findField(value, fieldCompareEnd)
	}
	return eachField(value, func(field protowire.Number, op []byte) error {
		switch field {
		case fieldOpRange, fieldOpDelete:
			return findField(op, fieldRangeEnd)
		case fieldOpPut:
			return findField(op, fieldIgnoreValue)
		case fieldTxn:
			return errFound
		}
		return nil
	})
}

// findField returns errFound if a message has a field with this number, or cannot be parsed.
func findField(message []byte, number protowire.Number) error {
	for len(message) > 0 {
		field, _, n := protowire.ConsumeField(message)
		if n < 0 || field == number {
			return errFound
		}
		message = message[n:]
	}
	return nil
}
