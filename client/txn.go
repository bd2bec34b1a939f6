package client

import (
	"context"
	"errors"
)

// Txn builds a transaction:
//
//	res, err := c.Txn().
//		If(client.Compare(client.Version("k"), "=", 0)).
//		Then(client.OpPut("k", "v")).
//		Else(client.OpGet("k")).
//		Commit(ctx)
//
// Each part may be given once, in this order, or left out. If the transaction is invalid, Commit
// returns an error.
type Txn struct {
	client *Client
	op     Op
	parts  int // the last part given: 1 for If, 2 for Then, 3 for Else
	err    error
}

// Txn returns a new transaction.
func (c *Client) Txn() *Txn { return &Txn{client: c, op: Op{kind: kindTxn}} }

// If sets the conditions. The operations passed to Then run if all conditions are true, or if there are none.
func (t *Txn) If(compares ...Cmp) *Txn {
	t.part(1, "If")
	t.op.compares = append(t.op.compares, compares...)
	return t
}

// Then sets the operations that run if all conditions are true.
func (t *Txn) Then(ops ...Op) *Txn {
	t.part(2, "Then")
	t.op.success = append(t.op.success, ops...)
	return t
}

// Else sets the operations that run if any condition is false.
func (t *Txn) Else(ops ...Op) *Txn {
	t.part(3, "Else")
	t.op.failure = append(t.op.failure, ops...)
	return t
}

func (t *Txn) part(n int, name string) {
	if t.parts >= n && t.err == nil {
		t.err = errors.New("client: " + name + " is given twice or too late in a transaction")
	}
	t.parts = max(t.parts, n)
}

// Commit executes the transaction.
func (t *Txn) Commit(ctx context.Context) (*TxnResponse, error) {
	if t.err != nil {
		return nil, t.err
	}
	res, err := t.client.Do(ctx, t.op)
	return res.Txn, err
}
