package client

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/recipe"
)

// Recipes returns the client as a recipe.KV. It is for package concurrency only. lost, if set, is
// called each time that the outcome of a transaction is unknown.
func (c *Client) Recipes(lost func()) recipe.KV {
	plain := *c
	plain.leases = nil // keys of locks have leases, so they are not cached
	return recipes{&plain, lost}
}

// Tasks returns the goroutines that Close waits for. It is for the subpackages of client only.
func (c *Client) Tasks() *recipe.Tasks { return &c.tasks }

// recipes implements recipe.KV. The transactions of recipes are guarded by comparisons, so a
// duplicate changes nothing. The client therefore retries them like reads, and locks survive lost
// connections and leader changes.
type recipes struct {
	c    *Client
	lost func()
}

// Range implements recipe.KV.
func (r recipes) Range(ctx context.Context, req *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	return call[GetResponse](ctx, r.c, methodRange, req)
}

// Txn implements recipe.KV.
func (r recipes) Txn(ctx context.Context, req *etcdserverpb.TxnRequest) (*etcdserverpb.TxnResponse, error) {
	res := new(TxnResponse)
	inside := r.c.enter(req)
	err := r.c.repeat(ctx, methodGuardedTxn, func(token string) error {
		err := r.c.invoke(ctx, r.c.conn, token, methodGuardedTxn, inside, res)
		if r.lost != nil && mayArrive(err) {
			r.lost()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	r.c.order.note(res.Header.GetRevision())
	r.c.leave(res)
	return res, nil
}

// mayArrive reports whether a request that failed with err may still be applied: there was no answer,
// or the answer does not rule that out.
func mayArrive(err error) bool {
	if errors.Is(err, errs.NoLeader) || errors.Is(err, errs.ProposalDropped) || errors.Is(err, errs.NotSupportedForLearner) {
		return false
	}
	if _, ok := errors.AsType[*answered](err); ok {
		return status.Code(err) == codes.Unavailable
	}
	switch status.Code(err) {
	case codes.OK:
		return false
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Unknown, codes.Internal:
		return true
	}
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// Watch implements recipe.KV.
func (r recipes) Watch(ctx context.Context, key, end []byte, start int64) (recipe.Watch, error) {
	ctx, cancel := context.WithCancel(ctx)
	return &recipeWatch{r.c.watch(ctx, &etcdserverpb.WatchCreateRequest{Key: key, RangeEnd: end, StartRevision: start}, false), cancel}, nil
}

type recipeWatch struct {
	out    WatchChan
	cancel context.CancelFunc
}

// Next implements recipe.Watch.
func (w *recipeWatch) Next(ctx context.Context) (*etcdserverpb.WatchResponse, error) {
	for {
		select {
		case res, ok := <-w.out:
			switch {
			case !ok && ctx.Err() == nil:
				return nil, ErrClosed
			case !ok:
				return nil, ctx.Err()
			case res.Err() != nil:
				return nil, res.Err()
			case len(res.Events) > 0:
				return &etcdserverpb.WatchResponse{Header: res.Header, Events: res.Events}, nil
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Close implements recipe.Watch.
func (w *recipeWatch) Close() { w.cancel() }
