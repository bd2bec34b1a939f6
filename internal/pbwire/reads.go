package pbwire

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"
)

// errNotRange ends the walk of OnlyRanges.
var errNotRange = errors.New("pbwire: an operation is not a range")

// OnlyRanges reports whether all operations of an encoded TxnRequest are ranges. It returns false for a request that it
// cannot parse. It allocates nothing.
func OnlyRanges(txn []byte) bool {
	err := eachField(txn, func(field protowire.Number, op []byte) error {
		if field == fieldCompare {
			return nil
		}
		return eachField(op, func(kind protowire.Number, _ []byte) error {
			if kind != fieldOpRange {
				return errNotRange
			}
			return nil
		})
	})
	return err == nil
}
