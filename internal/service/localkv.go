package service

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"

	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/recipe"
	"etcd.alt/internal/rpc"
	"etcd.alt/internal/watch"
)

// localKV implements recipe.KV on this member, with the permissions of a client.
type localKV struct {
	s   *Service
	who access.Credential
}

// newLocalKV returns the KV for a call that has passed its access check. The call may take
// longer than the token lives: after a long wait it must still be able to acquire or release
// its lock.
func (s *Service) newLocalKV(stream *rpc.Stream) localKV {
	return localKV{s, s.access.LastingCredentialOf(stream)}
}

// Range implements recipe.KV.
func (k localKV) Range(ctx context.Context, r *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	if err := checkRange(r); err != nil {
		return nil, err
	}
	if err := k.s.awaitBarrier(ctx); err != nil {
		return nil, err
	}
	var limit scans
	if keys, room := k.s.c.Machine.View().Keys, mvcc.NewRoom(); !keys.Fits(r, &room) {
		limit = k.s.localScans
	} else if keys.ReadsStore(r) {
		limit = k.s.shortReads
	}
	if limit != nil {
		if err := limit.enter(ctx); err != nil {
			return nil, err
		}
		defer limit.leave()
	}
	res := &etcdserverpb.RangeResponse{}
	err := k.s.inView(func(view *machine.View) error {
		by, err := k.s.access.Permissions(view, k.who)
		if err == nil {
			err = by.Range(r)
		}
		if err != nil {
			return err
		}
		found, err := view.Keys.Range(r)
		if err != nil {
			return err
		}
		res.Header, res.Count, res.More, res.Kvs = k.s.protoHeader(view.Keys.Revision), found.Count, found.More, nil
		for _, record := range found.KVs {
			kv := &mvccpb.KeyValue{}
			if err := kv.UnmarshalVT(record); err != nil {
				return err
			}
			res.Kvs = append(res.Kvs, kv)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return res, nil
}

// Txn implements recipe.KV.
func (k localKV) Txn(ctx context.Context, r *etcdserverpb.TxnRequest) (*etcdserverpb.TxnResponse, error) {
	if err := checkTxn(r, k.s.c.MaxTxnOps); err != nil {
		return nil, err
	}
	if proto.Size(r) > k.s.c.MaxRequestBytes {
		return nil, errs.RequestTooLarge
	}
	applied, err := k.apply(ctx, r)
	if err != nil {
		return nil, err
	}
	a := newAnswer(opTxn, k.s.header(applied.Revision), applied)
	b := make([]byte, a.SizeVT())
	if _, err := a.MarshalToSizedBufferVT(b); err != nil {
		return nil, err
	}
	res := &etcdserverpb.TxnResponse{}
	if err := res.UnmarshalVT(b); err != nil {
		return nil, err
	}
	return res, nil
}

// apply checks the caller's permissions and proposes a transaction. It retries if users or
// roles have changed between the check and the application.
func (k localKV) apply(ctx context.Context, r *etcdserverpb.TxnRequest) (*machine.Result, error) {
	for caughtUp := false; ; {
		by, err := k.s.access.PermissionsAfterBarrier(ctx, k.who)
		if err == nil {
			err = by.Txn(r)
		}
		if k.s.access.MaybeStale(err, caughtUp) {
			if err := k.s.proposer.Barrier(ctx); err != nil {
				return nil, err
			}
			caughtUp = true
			continue
		}
		if err == nil && !k.s.hasRoom(machine.CostOfTxn(r), 0, memoryOfTxn(r)) {
			err = errs.NoSpace
		}
		if err != nil {
			return nil, err
		}
		res, err := k.propose(ctx, by.Subject, r)
		if !k.s.authChanged(err, by.Subject) || by.Auth.Enabled && by.Subject.Revision == 0 {
			return res, err
		}
	}
}

// propose proposes a transaction and returns its result with all records. Once the transaction is applied, propose
// ignores ctx: a cancelled call needs the result to delete its key.
func (k localKV) propose(ctx context.Context, by auth.Subject, r *etcdserverpb.TxnRequest) (*machine.Result, error) {
	id := k.s.proposer.NewID()
	data, err := (&etcdserverpb.InternalRaftRequest{
		Header: &etcdserverpb.RequestHeader{ID: id, Username: by.User, AuthRevision: by.Revision},
		Txn:    r,
	}).MarshalVT()
	if err != nil {
		return nil, err
	}
	held, release := context.WithCancel(context.Background())
	defer release()
	call := &localCall{ctx: held, done: make(chan error, 1)}
	if err := k.s.c.Replica.Propose(id, data, call); err != nil {
		return nil, err
	}
	k.s.Kick()
	select {
	case err = <-call.done:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if err != nil {
		return nil, err
	}
	if len(call.result.Listings()) > 0 {
		_ = k.s.localScans.enter(held) // held has not ended
		defer k.s.localScans.leave()
	}
	switch err := call.result.Load(); {
	case outdated(err): // a snapshot has replaced the state, so the answer is lost
		return nil, errs.Timeout
	case err != nil:
		return nil, err
	}
	return call.result, nil
}

// localCall is the replica.Caller of a transaction of a localKV.
type localCall struct {
	ctx    context.Context
	result *machine.Result // valid when done has delivered nil
	done   chan error
}

// Done implements replica.Caller. If records were not read when the entry was applied, Done keeps them until ctx
// ends. Reading them here would delay the next entries.
func (c *localCall) Done(result any, err error) {
	if c.result, _ = result.(*machine.Result); c.result != nil {
		if listings := c.result.Listings(); len(listings) > 0 {
			context.AfterFunc(c.ctx, mvcc.Hold(listings))
		}
	}
	c.done <- err
}

// Watch implements recipe.KV.
func (k localKV) Watch(_ context.Context, key, end []byte, start int64) (recipe.Watch, error) {
	w := &localWatch{s: k.s, some: make(chan struct{}, 1)}
	w.hub = k.s.watches.hub.Open(w, k.s.watches.c.Fragment)
	w.auth = k.s.access.NewWatchAuth(k.who, w.hub)
	if _, err := w.auth.Create(watch.Request{Key: key, End: end, Start: start}); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// localWatch is an in-process watch, and the hub's sink for it.
type localWatch struct {
	s    *Service
	hub  *watch.Stream
	auth *access.WatchAuth
	some chan struct{} // signals a new response or the end of the watch
	mu   struct {
		sync.Mutex
		waiting [][]byte // encoded responses
		bytes   int      // total size of waiting
		ready   func()   // called when there is room again
		ended   error
	}
}

// localBudget is the number of waiting bytes above which a localWatch refuses offers.
const localBudget = 64 << 10

// Next implements recipe.Watch.
func (w *localWatch) Next(ctx context.Context) (*etcdserverpb.WatchResponse, error) {
	for {
		message, err := w.take()
		if err != nil {
			return nil, err
		}
		if message == nil {
			select {
			case <-w.some:
				continue
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			}
		}
		res := &etcdserverpb.WatchResponse{}
		if err := res.UnmarshalVT(message); err != nil {
			return nil, err
		}
		switch {
		case res.Canceled && res.CompactRevision != 0:
			return nil, errs.Compacted
		case res.Canceled:
			return nil, cancelError(res.CancelReason)
		case len(res.Events) > 0:
			return res, nil
		}
	}
}

// cancelError returns the error that the reason for the end of a watcher describes.
func cancelError(reason string) error {
	for _, err := range [...]error{errs.PermissionDenied, errs.InvalidAuthToken, errs.UserEmpty} {
		if reason == toStatus(err).Error() {
			return err
		}
	}
	return errors.New(reason)
}

// take returns the first waiting response, nil for none.
func (w *localWatch) take() ([]byte, error) {
	w.mu.Lock()
	if len(w.mu.waiting) == 0 {
		defer w.mu.Unlock()
		return nil, w.mu.ended
	}
	message := w.mu.waiting[0]
	w.mu.waiting = w.mu.waiting[1:]
	w.mu.bytes -= len(message)
	var ready func()
	if w.mu.bytes <= localBudget/2 {
		ready, w.mu.ready = w.mu.ready, nil
	}
	w.mu.Unlock()
	if ready != nil {
		ready()
	}
	return message, nil
}

// Close implements recipe.Watch.
func (w *localWatch) Close() {
	w.auth.Close()
	w.hub.Close()
}

// Header implements watch.Sink.
func (w *localWatch) Header() watch.Header { return w.s.watchHeader() }

// Offer implements watch.Sink.
func (w *localWatch) Offer(messages []byte, _ int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.bytes > localBudget {
		return false
	}
	w.putLocked(messages)
	return true
}

// Push implements watch.Sink.
func (w *localWatch) Push(message []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.putLocked(message)
}

func (w *localWatch) putLocked(messages []byte) {
	const prefix = 5
	for len(messages) > 0 {
		n := prefix + int(binary.BigEndian.Uint32(messages[1:prefix]))
		w.mu.waiting = append(w.mu.waiting, append([]byte(nil), messages[prefix:n]...))
		w.mu.bytes += n - prefix
		messages = messages[n:]
	}
	select {
	case w.some <- struct{}{}:
	default:
	}
}

// Writable implements watch.Sink.
func (w *localWatch) Writable(ready func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.bytes <= localBudget/2 {
		return true
	}
	w.mu.ready = ready
	return false
}

// Flush implements watch.Sink.
func (w *localWatch) Flush() {}

// End implements watch.Sink.
func (w *localWatch) End(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.ended = err
	select {
	case w.some <- struct{}{}:
	default:
	}
}
