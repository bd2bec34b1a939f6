package recipe

import (
	"cmp"
	"context"
	"errors"

	"etcd.alt/api/errs"
)

// Join writes the key of the ticket's lease for its name, and returns the creation revision of the key. It
// waits for no other key. If ctx ends before the write has finished, the key is cleaned up as described at
// Ticket.Late.
func Join(ctx context.Context, kv KV, t Ticket) (created int64, err error) {
	at, err := queue(ctx, kv, t)
	if err != nil {
		return 0, err
	}
	return at.created, nil
}

// AwaitEmpty blocks until no lease has a key for a name. One revision without keys suffices, unless it is compacted
// before AwaitEmpty has read it.
func AwaitEmpty(ctx context.Context, kv KV, name []byte) error {
	for at := int64(0); ; { // the revision to read; 0 for the current one
		newest := newestKey(prefix(name))
		newest.Revision = at
		res, err := kv.Range(ctx, newest)
		if at != 0 && errors.Is(err, errs.Compacted) {
			at = 0
			continue
		}
		if err != nil || len(res.Kvs) == 0 {
			return err
		}
		if at, err = awaitDeletion(ctx, kv, res.Kvs[0].Key, cmp.Or(at, res.Header.Revision)+1); err != nil {
			return err
		}
	}
}
