package recipe

import (
	"context"
	"math"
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

// AwaitEmpty blocks until no lease has a key for a name.
func AwaitEmpty(ctx context.Context, kv KV, name []byte) error {
	return awaitTurn(ctx, kv, prefix(name), math.MaxInt64)
}
