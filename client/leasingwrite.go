package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// maxOps is how many operations or conditions a member accepts in a transaction by default. Nested transactions count
// towards the same limit.
const maxOps = 128

// countOps returns the size of a transaction as it counts towards maxOps.
func countOps(txn *etcdserverpb.TxnRequest) int {
	inner := 0
	for _, list := range [][]*etcdserverpb.RequestOp{txn.GetSuccess(), txn.GetFailure()} {
		for _, op := range list {
			if txn := op.GetRequestTxn(); txn != nil {
				inner = max(inner, countOps(txn))
			}
		}
	}
	return inner + max(len(txn.GetCompare()), len(txn.GetSuccess()), len(txn.GetFailure()))
}

func (l *leasing) put(ctx context.Context, c *Client, req *etcdserverpb.PutRequest) (*PutResponse, error) {
	op := &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: req}}
	header, res, err := l.write(ctx, c, op)
	if err != nil {
		return nil, err
	}
	out := res.GetResponsePut()
	out.Header = header
	return out, nil
}

func (l *leasing) delete(ctx context.Context, c *Client, req *etcdserverpb.DeleteRangeRequest) (*DeleteResponse, error) {
	op := &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestDeleteRange{RequestDeleteRange: req}}
	header, res, err := l.write(ctx, c, op)
	if err != nil {
		return nil, err
	}
	out := res.GetResponseDeleteRange()
	out.Header = header
	return out, nil
}

func (l *leasing) txn(ctx context.Context, c *Client, req *etcdserverpb.TxnRequest) (*TxnResponse, error) {
	op := &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestTxn{RequestTxn: req}}
	header, res, err := l.write(ctx, c, op)
	if err != nil {
		return nil, err
	}
	out := res.GetResponseTxn()
	out.Header = header
	return out, nil
}

// write executes an operation on the condition that no other client caches a key that it may change. If
// another client does, write makes it give up the key and tries again.
func (l *leasing) write(ctx context.Context, c *Client, op *etcdserverpb.RequestOp) (*ResponseHeader, *etcdserverpb.ResponseOp, error) {
	spans := merged(written([]*etcdserverpb.RequestOp{op}, nil), maxOps-countOps(op.GetRequestTxn()))
	var exceeded error // the limit for which the spans were merged into one
	for {
		own := l.beginWrite(spans)
		txn := &etcdserverpb.TxnRequest{Success: []*etcdserverpb.RequestOp{op}}
		for _, s := range spans {
			from, to := l.name(s.key), l.nameOfEnd(s.end)
			txn.Compare = append(txn.Compare, created(from, to, own[string(s.key)].created(to)))
			txn.Failure = append(txn.Failure, reading(from, to))
		}
		put := op.GetRequestPut()
		if put != nil && own[string(put.Key)].alone {
			txn.Success = append(txn.Success, reading(put.Key, nil)) // for the cache
		}
		asked := time.Now()
		res, err := call[TxnResponse](ctx, c, methodTxn, txn)
		l.endWrite(own, err == nil && res.Succeeded)
		switch {
		case len(spans) > 1 && (errors.Is(err, errs.TooManyOps) || errors.Is(err, errs.RequestTooLarge)):
			spans, exceeded = merged(spans, 1), err // the conditions may have exceeded the limit
			continue
		case exceeded != nil && errors.Is(err, errs.PermissionDenied): // possibly for the leasing keys between the spans
			return nil, nil, fmt.Errorf("%w; with one condition for all leasing keys: %w", exceeded, err)
		case err != nil:
			return nil, nil, err
		case !res.Succeeded:
			if err := l.revoke(ctx, c, res); err != nil {
				return nil, nil, err
			}
			continue
		case len(res.Responses) > 1:
			got, mine := res.Responses[1].GetResponseRange(), own[string(put.Key)]
			got.Header = res.Header
			l.store(put.Key, mine.leased, mine.number, asked, got)
		}
		return res.Header, res.Responses[0], nil
	}
}

// ownWrite is a write of a key that this client caches.
type ownWrite struct {
	*leased
	number   int // the value of leased.writes when this write began
	revision int64
	// alone means that no other write of the key was in flight when this one began. Such a write may be applied later than
	// this one, and answered earlier.
	alone bool
}

// created returns the creation revision that the leasing key must have; 0 if it must not exist.
func (w ownWrite) created(end []byte) int64 {
	if len(end) > 0 {
		return 0
	}
	return w.revision
}

// beginWrite drops the cached values of the single keys among spans; it skips ranges. It returns a write for each
// of those keys that this client has leased.
func (l *leasing) beginWrite(spans []span) map[string]ownWrite {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := map[string]ownWrite{}
	for _, s := range spans {
		key := string(s.key)
		one := l.mu.held[key]
		if _, twice := own[key]; twice || len(s.end) > 0 || one == nil || one.created == 0 {
			continue
		}
		one.kv = nil
		one.writing++
		one.writes++
		own[key] = ownWrite{one, one.writes, one.created, one.writing == 1}
	}
	return own
}

// endWrite marks the writes of beginWrite as finished. A failed write may still be applied later, so its keys are
// removed from the cache.
func (l *leasing) endWrite(own map[string]ownWrite, succeeded bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, w := range own {
		w.writing--
		if !succeeded {
			l.leaveLocked(key, w.leased, 0)
		}
	}
}

// nameOfEnd maps a range end to the range end of the leasing keys. It returns nil for an empty end.
func (l *leasing) nameOfEnd(end []byte) []byte {
	switch {
	case len(end) == 0:
		return nil
	case len(end) == 1 && end[0] == 0:
		return prefixEnd([]byte(l.prefix))
	}
	return l.name(end)
}

// maxRevokes is how many revoke requests of a write are in flight at once. If all requests together take longer than
// contested, readers cache the first keys again, and the write must start over.
const maxRevokes = 256

// revoke asks the owner of each leasing key in res to delete it. It deletes this client's own leasing keys directly.
//
// It waits only for the deletions in the span with the latest request; the next attempt of the write finds any other key
// that is left. A watch for each span would take a round trip each, and the user may lack permission for the keys between spans.
func (l *leasing) revoke(ctx context.Context, c *Client, res *TxnResponse) error {
	type request struct {
		kv       *KeyValue
		ofSpan   revokeRequests
		revision int64
		err      error
	}
	var all []*request
	for _, r := range res.Responses {
		ofSpan := revokeRequests{}
		for _, kv := range r.GetResponseRange().Kvs {
			all = append(all, &request{kv: kv, ofSpan: ofSpan})
		}
	}
	latest := &request{}
	for requests := range slices.Chunk(all, maxRevokes) {
		var calls sync.WaitGroup
		for _, r := range requests {
			calls.Go(func() { r.revision, r.err = l.revokeKey(ctx, c, r.kv, res.Header.Revision) })
		}
		calls.Wait()
		for _, r := range requests {
			if r.err != nil {
				return r.err
			}
			if r.revision != 0 {
				r.ofSpan[string(r.kv.Key)] = r.revision
			}
			if r.revision > latest.revision {
				latest = r
			}
		}
	}
	return latest.ofSpan.await(ctx, c)
}

// revokeKey sends the revoke request for a leasing key that was read at the revision read. It returns the revision of
// the request, or 0 if the key is gone.
func (l *leasing) revokeKey(ctx context.Context, c *Client, kv *KeyValue, read int64) (int64, error) {
	l.mu.Lock()
	id := l.mu.lease
	l.mu.Unlock()
	if id != 0 && LeaseID(kv.Lease) == id {
		l.drop(string(kv.Key[len(l.prefix):]), read+1)
		return 0, l.giveUp(ctx, kv)
	}
	request := &etcdserverpb.PutRequest{Key: kv.Key, Value: []byte(revokeValue), IgnoreLease: true}
	answer, err := call[TxnResponse](ctx, c, methodGuardedTxn, &etcdserverpb.TxnRequest{
		Compare: []*etcdserverpb.Compare{created(kv.Key, nil, kv.CreateRevision)},
		Success: []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: request}}},
	})
	if err != nil || !answer.Succeeded {
		return 0, err
	}
	return answer.Header.Revision, nil
}

// revokeRequests has the revision of each unanswered revoke request, by leasing key.
type revokeRequests map[string]int64

// await blocks until each key is deleted after its request. It also returns nil if that history has been compacted.
// The keys share one watch, because each watch reads the whole history since its revision.
func (r revokeRequests) await(ctx context.Context, c *Client) error {
	if len(r) == 0 {
		return nil
	}
	keys := slices.Sorted(maps.Keys(r))
	first := slices.Min(slices.Collect(maps.Values(r)))
	options := []OpOption{WithRev(first + 1), WithFilterPut()}
	if len(keys) > 1 {
		options = append(options, WithRange(keys[len(keys)-1]+"\x00"))
	}
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	for res := range c.Watch(watching, keys[0], options...) {
		for _, e := range res.Events {
			if key := string(e.Kv.Key); e.Kv.ModRevision > r[key] {
				delete(r, key)
			}
		}
		if len(r) == 0 || errors.Is(res.Err(), errs.Compacted) {
			return nil
		}
		if err := res.Err(); err != nil {
			return err
		}
	}
	return &ended{ctx.Err(), "another client caches the key"}
}
