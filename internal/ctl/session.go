package ctl

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"go.uber.org/zap"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	"etcd.alt/client/concurrency"
)

// inSession runs do in a session with this TTL in seconds, and closes the session afterwards. If the session
// expires, inSession cancels the context of do and returns the argument lost as its error.
func (t *tool) inSession(ctx context.Context, ttl int, lost error, do func(ctx context.Context, s *concurrency.Session) error) error {
	// A write to a closed pipe must fail, and not end the process with its lock. Unlike with signal.Ignore, a command inherits nothing.
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	defer signal.Stop(broken)
	c, s, err := t.openSession(ctx, ttl)
	if err != nil {
		return err
	}
	defer c.Close()
	inside, end := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		select {
		case <-s.Done():
			end(lost)
		case <-inside.Done():
		}
	})
	err = do(inside, s)
	if errors.Is(err, errs.PermissionDenied) {
		err = errs.PermissionDenied // drops the error of deleting the waiter's key; closing the session deletes it
	}
	end(nil)
	watching.Wait()
	if errors.Is(context.Cause(inside), lost) {
		return lost
	}
	// A signal may have ended ctx, so closing needs a context of its own.
	short, cancel := context.WithTimeout(context.WithoutCancel(ctx), t.global.commandTimeout)
	defer cancel()
	closed := s.Close(short)
	switch {
	case errors.Is(closed, errs.LeaseNotFound):
		return lost // the lease had already ended, and only Close has noticed
	case err != nil:
		if closed != nil {
			t.log.Warn("failed to revoke the lease; its keys are deleted when it expires", zap.Error(closed))
		}
		return err
	}
	return closed
}

// openSession waits for a member and creates a session with its client. The caller closes the
// client.
func (t *tool) openSession(ctx context.Context, ttl int) (*client.Client, *concurrency.Session, error) {
	c, err := t.reach(ctx)
	if err != nil {
		return nil, nil, err
	}
	short, cancel := context.WithTimeout(ctx, t.global.commandTimeout)
	defer cancel()
	s, err := concurrency.NewSession(short, c, concurrency.WithTTL(ttl))
	if err != nil {
		c.Close()
		return nil, nil, err
	}
	return c, s, nil
}

// showHeld shows the key of a lock or a leadership.
func (t *tool) showHeld(ctx context.Context, s *concurrency.Session, key string, lost error) error {
	ctx, cancel := context.WithTimeout(ctx, t.global.commandTimeout)
	defer cancel()
	res, err := s.Client().Get(ctx, key)
	switch {
	case err != nil:
		return err
	case len(res.Kvs) == 0:
		return lost
	}
	return t.show(t.shownGet(res, false))
}
