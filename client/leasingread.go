package client

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
	"etcd.alt/internal/recipe"
)

// get reads one key.
func (l *leasing) get(ctx context.Context, c *Client, m method, req *etcdserverpb.RangeRequest) (*GetResponse, error) {
	one, res := l.cached(string(req.Key), req, time.Now())
	if res != nil {
		c.order.note(res.Header.GetRevision()) // another client may have cached the value
		return res, nil
	}
	if one != nil && one.created == 0 {
		res, err := l.acquire(ctx, c, one, req)
		if err == nil {
			return res, nil
		}
		l.leave(string(req.Key), one, contested)
		one = nil // fall back to a plain read; the user may lack permission for the leasing key
	}
	if one == nil || req.Serializable || req.KeysOnly || req.CountOnly {
		return call[GetResponse](ctx, c, m, req)
	}
	l.mu.Lock()
	writes, calm, asked := one.writes, one.writing == 0, time.Now()
	l.mu.Unlock()
	res, err := call[GetResponse](ctx, c, methodRange, &etcdserverpb.RangeRequest{Key: req.Key})
	if err != nil {
		return nil, err
	}
	if calm {
		l.store(req.Key, one, writes, asked, res)
	}
	return res, nil
}

// cached returns res on a cache hit. On a miss, it returns the key's entry if this client owns the leasing
// key or the caller should create it. Otherwise both results are nil.
func (l *leasing) cached(key string, req *etcdserverpb.RangeRequest, now time.Time) (one *leased, res *GetResponse) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.lease == 0 || l.expiredLocked(now) {
		return nil, nil
	}
	one = l.mu.held[key]
	switch {
	case one == nil && !req.Serializable && now.After(l.mu.contested[key]) && len(l.mu.held)+len(l.mu.contested) < maxLeased:
		one = &leased{lease: l.mu.lease}
		l.mu.held[key] = one
		return one, nil
	case one == nil || one.created == 0:
		return nil, nil // the key is not cacheable now, or another call is creating the leasing key
	case one.kv == nil || now.Sub(one.read) > leasedFor:
		return one, nil
	}
	res = &GetResponse{Header: proto.Clone(one.header).(*ResponseHeader), Count: 1}
	if !req.CountOnly {
		kv := copyOf(one.kv)
		if req.KeysOnly {
			kv.Value = nil
		}
		res.Kvs = []*KeyValue{kv}
	}
	return nil, res
}

func copyOf(kv *KeyValue) *KeyValue {
	return &mvccpb.KeyValue{Key: append([]byte(nil), kv.Key...), Value: append([]byte(nil), kv.Value...), CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version, Lease: kv.Lease}
}

// store keeps the value that was read, unless this client has written the key meanwhile. Other clients
// can write it only after the leasing key is gone. If the key is missing or has a lease, a task deletes the leasing key.
func (l *leasing) store(key []byte, one *leased, writes int, asked time.Time, res *GetResponse) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.mu.held[string(key)] != one || one.writes != writes || one.writing > 0:
	case len(res.Kvs) == 1 && res.Kvs[0].Lease == 0:
		one.kv, one.header, one.read = copyOf(res.Kvs[0]), proto.Clone(res.Header).(*ResponseHeader), asked
	default: // a key with a lease may disappear in spite of the leasing key
		l.leaveLocked(string(key), one, leasedFor)
		unused := &KeyValue{Key: l.name(key), CreateRevision: one.created}
		l.c.tasks.Go(func() { _ = l.giveUp(l.ctx, unused) }) // after an error, the next writer asks for the deletion
	}
}

// acquire reads a key, and creates its leasing key if the value can be cached.
func (l *leasing) acquire(ctx context.Context, c *Client, one *leased, req *etcdserverpb.RangeRequest) (*GetResponse, error) {
	name, asked := l.name(req.Key), time.Now()
	exists := created(req.Key, nil, 0)
	exists.Result = etcdserverpb.Compare_GREATER
	read := reading(req.Key, nil)
	// If the transaction is applied late, the next write of the key, or this client's next read, frees the leasing key.
	res, err := call[TxnResponse](recipe.WithFailover(ctx), c, methodTxn, &etcdserverpb.TxnRequest{
		Compare: []*etcdserverpb.Compare{
			created(name, nil, 0), exists,
			{Key: req.Key, Target: etcdserverpb.Compare_LEASE, TargetUnion: &etcdserverpb.Compare_Lease{}},
		},
		Success: []*etcdserverpb.RequestOp{read, {Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: &etcdserverpb.PutRequest{Key: name, Lease: int64(one.lease)}}}},
		Failure: []*etcdserverpb.RequestOp{read, reading(name, nil)},
	})
	if err != nil {
		return nil, err
	}
	got := res.Responses[0].GetResponseRange()
	got.Header = res.Header
	if res.Succeeded {
		l.mu.Lock()
		if one.created == 0 {
			one.created = res.Header.Revision
		}
		writes := one.writes
		l.mu.Unlock()
		l.store(req.Key, one, writes, asked, got)
	} else {
		owned, pause := res.Responses[1].GetResponseRange().Kvs, contested
		if len(got.Kvs) == 0 || got.Kvs[0].Lease != 0 {
			pause = leasedFor
		}
		l.leave(string(req.Key), one, pause)
		if len(owned) > 0 && LeaseID(owned[0].Lease) == one.lease {
			// The answer to its creation was lost, or a later call has created it and may have cached the value.
			l.drop(string(req.Key), res.Header.Revision+1)
			_ = l.giveUp(ctx, owned[0])
		}
	}
	if req.CountOnly {
		got.Kvs = nil
	}
	if req.KeysOnly && len(got.Kvs) > 0 {
		got.Kvs[0].Value = nil
	}
	return got, nil
}
