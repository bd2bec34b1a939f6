package recipe

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
)

// KV is the part of a cluster that the recipes use. The recipes pass its errors on to their callers.
type KV interface {
	Range(ctx context.Context, r *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error)
	// Txn may retry a transaction if its answer was lost. The first attempt may then be applied late. Most
	// transactions of the recipes compare the mod revision, so a late duplicate changes nothing. The first write
	// of a key only checks that the key is absent; see Ticket.Late. Proclaim and Resign compare only the
	// creation revision if Leadership.Modified is 0, and Unlock compares nothing.
	Txn(ctx context.Context, r *etcdserverpb.TxnRequest) (*etcdserverpb.TxnResponse, error)
	// Watch watches key, or the range [key, end), beginning at the given start revision. The caller closes
	// the returned Watch.
	Watch(ctx context.Context, key, end []byte, start int64) (Watch, error)
}

// Leaver is implemented by a KV with a credential that may become invalid during a call.
type Leaver interface {
	// Leaving returns the KV with which a failed call deletes the key that it has written.
	Leaving() KV
}

// Watch is an open watch.
type Watch interface {
	// Next blocks until there are events, and returns them in order and without a gap. The
	// error is errs.Compacted if the next events were compacted.
	Next(ctx context.Context) (*etcdserverpb.WatchResponse, error)
	Close()
}

// prefix returns the prefix of all keys for a name.
func prefix(name []byte) []byte { return append(append([]byte(nil), name...), '/') }

// keyOf returns the key of a lease for a name.
func keyOf(name []byte, lease int64) []byte { return fmt.Appendf(prefix(name), "%x", lease) }

// prefixEnd returns the end of the range of keys with the prefix p. p ends in a slash.
func prefixEnd(p []byte) []byte {
	end := append([]byte(nil), p...)
	end[len(end)-1]++
	return end
}

// created compares the creation revision of a key. 0 means that the key does not exist.
func created(key []byte, revision int64) []*etcdserverpb.Compare {
	return []*etcdserverpb.Compare{{
		Key: key, Target: etcdserverpb.Compare_CREATE, Result: etcdserverpb.Compare_EQUAL,
		TargetUnion: &etcdserverpb.Compare_CreateRevision{CreateRevision: revision},
	}}
}

// modified compares the mod revision of a key. 0 means that the key does not exist.
func modified(key []byte, revision int64) []*etcdserverpb.Compare {
	return []*etcdserverpb.Compare{{
		Key: key, Target: etcdserverpb.Compare_MOD, Result: etcdserverpb.Compare_EQUAL,
		TargetUnion: &etcdserverpb.Compare_ModRevision{ModRevision: revision},
	}}
}

func put(key, value []byte, lease int64) *etcdserverpb.RequestOp {
	return &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: &etcdserverpb.PutRequest{Key: key, Value: value, Lease: lease}}}
}

func get(r *etcdserverpb.RangeRequest) *etcdserverpb.RequestOp {
	return &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestRange{RequestRange: r}}
}

func remove(key []byte) *etcdserverpb.RequestOp {
	return &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestDeleteRange{RequestDeleteRange: &etcdserverpb.DeleteRangeRequest{Key: key}}}
}

// oldestKey requests the key with prefix p and the lowest creation revision.
func oldestKey(p []byte) *etcdserverpb.RangeRequest {
	return &etcdserverpb.RangeRequest{Key: p, RangeEnd: prefixEnd(p), SortOrder: etcdserverpb.RangeRequest_ASCEND, SortTarget: etcdserverpb.RangeRequest_CREATE, Limit: 1}
}

// newestKey requests the key with prefix p and the highest creation revision, without its value.
func newestKey(p []byte) *etcdserverpb.RangeRequest {
	return &etcdserverpb.RangeRequest{Key: p, RangeEnd: prefixEnd(p), SortOrder: etcdserverpb.RangeRequest_DESCEND, SortTarget: etcdserverpb.RangeRequest_CREATE, Limit: 1, KeysOnly: true}
}

// Ticket describes the lock or the candidacy that a call asks for.
type Ticket struct {
	Name  []byte
	Lease int64
	Value []byte // the key's value, which a leader proclaims
	// Behind, if set, is the prefix of the keys to wait for. By default, these are the keys for
	// Name.
	Behind []byte
	// Late, if set, makes the caller responsible for deleting the key of a call that fails or is cancelled. If
	// the call is cancelled while its write is pending, Late is called when that write has finished. If Late is
	// nil, the call deletes the key itself, unless another call with the same lease may be using it.
	Late func()
	// Written, if set, is called with the creation revision of the key after each acknowledged write, and before Late.
	Written func(created int64)
	// Go, if set, starts the goroutine that writes the key. That goroutine may outlive a cancelled call by up to
	// twice leaveTimeout: once for the write, once for the deletion. Once Session has ended, Go need not start
	// the goroutine.
	Go func(func())
	// Session, if set, ends when the lease is given up. The write, its goroutine and the wait for
	// older keys end with it.
	Session context.Context
}

// start starts a goroutine that may outlive the call.
func (t *Ticket) start(do func()) {
	if t.Go == nil {
		go do()
		return
	}
	t.Go(do)
}

// whileAlive calls wait with a context that also ends with the session. If the session ends the wait,
// whileAlive returns expired.
func (t *Ticket) whileAlive(ctx context.Context, expired error, wait func(context.Context) error) error {
	if t.Session == nil {
		return wait(ctx)
	}
	both, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.Session, cancel)()
	err := wait(both)
	if err != nil && ctx.Err() == nil && t.Session.Err() != nil {
		return expired
	}
	return err
}

// place is a key in the queue for a name.
type place struct {
	prefix, key []byte
	created     int64 // creation revision of the key
	asked       int64 // revision of this call's write; other calls with the lease write the key, too
	modified    int64 // last known mod revision
	head        bool  // the key was the oldest when it was written
	held        bool  // an earlier call had written the key, and it was the oldest
	header      *etcdserverpb.ResponseHeader
}

// queue writes the lease's key for a name and returns its place. If ctx ends first, queue
// returns at once. When the write has finished, the key is then cleaned up as described at Ticket.Late.
func queue(ctx context.Context, kv KV, t Ticket) (*place, error) {
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	if t.Session == nil {
		t.Session = context.Background()
	}
	if t.Session.Err() != nil {
		return nil, errs.LeaseNotFound
	}
	type outcome struct {
		place *place
		err   error
	}
	done := make(chan outcome)
	t.start(func() {
		detached, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		defer context.AfterFunc(t.Session, cancel)()
		defer context.AfterFunc(ctx, func() { time.AfterFunc(leaveTimeout, cancel) })()
		var o outcome
		o.place, o.err = writeKey(detached, kv, t, ctx.Err)
		if o.err == nil && t.Written != nil {
			t.Written(o.place.created)
		}
		if o.err != nil && t.Session.Err() != nil {
			o.err = errs.LeaseNotFound
		}
		select {
		case done <- o:
		case <-t.Session.Done():
		case <-ctx.Done():
			switch {
			case t.Late != nil:
				t.Late()
			case o.err == nil:
				leave(ctx, kv, o.place)
			}
		}
	})
	select {
	case o := <-done:
		return o.place, o.err
	case <-t.Session.Done():
		return nil, errs.LeaseNotFound
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// writeKey writes the lease's key and returns its place in the queue. The write is a
// compare-and-swap on the mod revision, so a delayed retry cannot overwrite a newer value.
// If the comparison fails, writeKey reads the key and tries again, unless gone reports that
// the caller has given up. It backs off if many calls with the lease compete.
func writeKey(ctx context.Context, kv KV, t Ticket, gone func() error) (*place, error) {
	p, key := prefix(t.Name), keyOf(t.Name, t.Lease)
	seen := &mvccpb.KeyValue{} // the key does not exist
	for began, failed := time.Now(), 0; ; failed++ {
		res, err := kv.Txn(ctx, &etcdserverpb.TxnRequest{
			Compare: modified(key, seen.ModRevision),
			Success: []*etcdserverpb.RequestOp{put(key, t.Value, t.Lease), get(oldestKey(p))},
			Failure: []*etcdserverpb.RequestOp{get(&etcdserverpb.RangeRequest{Key: key})},
		})
		// The attempt after a pause probably has an old revision, so the next one follows at once.
		if err == nil && !res.Succeeded && failed > 0 && failed%2 == 0 {
			BackOff(ctx, time.Since(began))
		}
		switch {
		case err != nil:
			return nil, err
		case !res.Succeeded && gone() != nil:
			return nil, gone()
		case !res.Succeeded:
			seen = onlyKV(res.Responses[0].GetResponseRange())
			continue
		}
		at := &place{prefix: p, key: key, created: res.Header.Revision, asked: res.Header.Revision, modified: res.Header.Revision, header: res.Header}
		at.head = bytes.Equal(res.Responses[1].GetResponseRange().Kvs[0].Key, key) // Kvs has at least the key just written
		if seen.ModRevision != 0 {
			at.created, at.held = seen.CreateRevision, at.head
		}
		return at, nil
	}
}

// onlyKV returns the only record of an answer, or an empty one.
func onlyKV(res *etcdserverpb.RangeResponse) *mvccpb.KeyValue {
	if len(res.Kvs) == 0 {
		return &mvccpb.KeyValue{}
	}
	return res.Kvs[0]
}

// stillQueued reports whether the key still exists with the same creation revision. If so, it
// returns the value, and updates at.header and at.modified.
func stillQueued(ctx context.Context, kv KV, at *place) (value []byte, ok bool, err error) {
	res, err := kv.Range(ctx, &etcdserverpb.RangeRequest{Key: at.key})
	if err != nil {
		return nil, false, err
	}
	now := onlyKV(res)
	if now.CreateRevision != at.created {
		return nil, false, nil
	}
	at.header, at.modified = res.Header, now.ModRevision
	return now.Value, true, nil
}

// acquire writes the ticket's key, blocks until no older key is left for its name (or under t.Behind, if set),
// and returns the key's place. If the lease ends meanwhile, it returns the error passed as expired.
func acquire(ctx context.Context, kv KV, t Ticket, expired error) (*place, error) {
	for waited := false; ; waited = true {
		at, err := queue(ctx, kv, t)
		switch {
		case waited && errors.Is(err, errs.LeaseNotFound):
			return nil, expired
		case err != nil:
			return nil, err
		case at.head && t.Behind == nil:
			return at, nil
		}
		blocking := at.prefix
		if t.Behind != nil {
			blocking = t.Behind
		}
		var value []byte
		queued := false
		err = t.whileAlive(ctx, expired, func(ctx context.Context) (err error) {
			if err = awaitTurn(ctx, kv, blocking, at.created); err == nil {
				value, queued, err = stillQueued(ctx, kv, at)
			}
			return err
		})
		switch {
		case err != nil:
			if t.Late == nil {
				leave(ctx, kv, at)
			}
			return nil, err
		case queued && bytes.Equal(value, t.Value):
			return at, nil
		}
		// The lease has ended, or another call with the same lease has deleted the shared key
		// or changed its value.
	}
}

// awaitTurn blocks until no key with prefix p is older than the one created at revision.
func awaitTurn(ctx context.Context, kv KV, p []byte, revision int64) error {
	for {
		older := newestKey(p)
		older.MaxCreateRevision = revision - 1
		res, err := kv.Range(ctx, older)
		if err != nil || len(res.Kvs) == 0 {
			return err
		}
		if _, err := awaitDeletion(ctx, kv, res.Kvs[0].Key, res.Header.Revision+1); err != nil {
			return err
		}
	}
}

// awaitDeletion blocks until key was deleted at revision start or later, and returns the revision of
// the deletion. If the events were compacted, it returns 0.
func awaitDeletion(ctx context.Context, kv KV, key []byte, start int64) (revision int64, err error) {
	w, err := kv.Watch(ctx, key, nil, start)
	if err != nil {
		return 0, err
	}
	defer w.Close()
	for {
		res, err := w.Next(ctx)
		if errors.Is(err, errs.Compacted) {
			return 0, nil
		}
		if err != nil {
			return 0, err
		}
		for _, e := range res.Events {
			if e.Type == mvccpb.Event_DELETE {
				return e.Kv.ModRevision, nil
			}
		}
	}
}

// leaveTimeout bounds the requests that are made after a call was cancelled.
const leaveTimeout = 5 * time.Second

// leave deletes the key of a call that was cancelled. ctx may have ended.
//
//   - If another call with the same lease has written the key since, it stays.
//   - If another call had written it before, it stays if it is the oldest: that call may
//     hold the lock already.
//   - If the deletion fails, a Leaver may repeat it. Otherwise the key is deleted when its lease ends.
func leave(ctx context.Context, kv KV, at *place) {
	if at.held {
		return
	}
	if l, ok := kv.(Leaver); ok {
		kv = l.Leaving()
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	gone := remove(at.key)
	if at.asked != at.created {
		gone = &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestTxn{RequestTxn: &etcdserverpb.TxnRequest{
			Compare: []*etcdserverpb.Compare{{
				Key: at.prefix, RangeEnd: prefixEnd(at.prefix), Target: etcdserverpb.Compare_CREATE, Result: etcdserverpb.Compare_GREATER,
				TargetUnion: &etcdserverpb.Compare_CreateRevision{CreateRevision: at.created - 1},
			}},
			Failure: []*etcdserverpb.RequestOp{gone},
		}}}
	}
	_, _ = kv.Txn(ctx, &etcdserverpb.TxnRequest{
		Compare: modified(at.key, at.asked),
		Success: []*etcdserverpb.RequestOp{gone},
	})
}
