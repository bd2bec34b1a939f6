package concurrency

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	"etcd.alt/internal/recipe"
)

// retryPause is the time between two attempts while members are unavailable.
const retryPause = 50 * time.Millisecond

// sleep returns after d, or when ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// change selects the changes of keys under prefix after a revision.
type change struct {
	prefix string
	after  int64
	// matters, if set, is called for each event in order until it reports true. Earlier events are ignored.
	matters func(*client.Event) bool
}

func (c change) selects(e *client.Event) bool { return c.matters == nil || c.matters(e) }

// follow calls the function try until that returns done. Between calls it waits for the change
// that try returned. It also retries after an Unavailable error, and if a member is silent. So the
// writes of try must be idempotent. It returns ErrSessionExpired if the session ends.
func (s *Session) follow(ctx context.Context, try func(context.Context) (done bool, awaited change, err error)) error {
	ctx, cancel := context.WithCancelCause(recipe.WithFailover(ctx))
	defer cancel(nil)
	defer context.AfterFunc(s.alive, func() { cancel(ErrSessionExpired) })()
	for {
		done, awaited, err := try(ctx)
		switch {
		case done:
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case status.Code(err) == codes.Unavailable:
			sleep(ctx, retryPause)
			continue
		case err != nil:
			return err
		}
		if err := s.awaitChange(ctx, awaited); err != nil {
			return err
		}
	}
}

// awaitChange blocks until the change occurs, or its history is compacted.
func (s *Session) awaitChange(ctx context.Context, awaited change) error {
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	for res := range s.client.Watch(watching, awaited.prefix, client.WithPrefix(), client.WithRev(awaited.after+1)) {
		switch err := res.Err(); {
		case slices.ContainsFunc(res.Events, awaited.selects), errors.Is(err, errs.Compacted):
			return nil
		case err != nil:
			return err
		}
	}
	return context.Cause(ctx)
}
