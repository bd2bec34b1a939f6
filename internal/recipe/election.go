package recipe

import (
	"bytes"
	"context"
	"errors"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
)

var (
	// ErrNoLeader is returned by Leader if there is none.
	ErrNoLeader = errors.New("election: no leader")
	// ErrNotLeader is returned if the leadership has ended.
	ErrNotLeader = errors.New("election: not leader")
	// ErrCampaignExpired is returned if the lease ends before the election is won.
	ErrCampaignExpired = errors.New("election: session is expired")
)

// Leadership describes an election that was won.
type Leadership struct {
	Name []byte
	// Key exists for as long as the leadership lasts. Revision is its creation revision, a
	// fencing token.
	Key      []byte
	Revision int64
	Lease    int64
	// Modified is the last known mod revision of Key, 0 if there is none.
	Modified int64
}

// Campaign blocks until the ticket's lease leads, and proclaims the ticket's value. Calls
// with the same lease share the leadership. Campaign returns ErrCampaignExpired if the lease
// ends while it waits. If ctx ends, the call leaves the queue.
func Campaign(ctx context.Context, kv KV, t Ticket) (*Leadership, *etcdserverpb.ResponseHeader, error) {
	at, err := acquire(ctx, kv, t, ErrCampaignExpired)
	if err != nil {
		return nil, nil, err
	}
	return &Leadership{Name: t.Name, Key: at.key, Revision: at.created, Lease: t.Lease, Modified: at.modified}, at.header, nil
}

// Recall sets l.Modified if it is not known. It returns ErrNotLeader if the leadership has
// ended.
func Recall(ctx context.Context, kv KV, l *Leadership) error {
	if l.Modified != 0 {
		return nil
	}
	res, err := kv.Range(ctx, &etcdserverpb.RangeRequest{Key: l.Key, KeysOnly: true})
	if err != nil {
		return err
	}
	now := onlyKV(res)
	if now.CreateRevision != l.Revision {
		return ErrNotLeader
	}
	l.Modified = now.ModRevision
	return nil
}

// Proclaim changes the leader's value without another election. If l.Modified is known, a
// delayed retry cannot overwrite a newer value.
func Proclaim(ctx context.Context, kv KV, l *Leadership, value []byte) (*etcdserverpb.ResponseHeader, error) {
	header, led, err := l.change(ctx, kv, put(l.Key, value, l.Lease))
	switch {
	case err != nil:
		return nil, err
	case !led:
		return nil, ErrNotLeader
	}
	l.Modified = header.Revision
	return header, nil
}

// Resign ends a leadership. It is not an error if the leadership has already ended. If l.Modified is known, a
// delayed retry cannot end a leadership that was won later.
func Resign(ctx context.Context, kv KV, l *Leadership) (*etcdserverpb.ResponseHeader, error) {
	header, _, err := l.change(ctx, kv, remove(l.Key))
	return header, err
}

// change applies an operation to the key of a leadership. led is false if the leadership has
// ended.
func (l *Leadership) change(ctx context.Context, kv KV, do *etcdserverpb.RequestOp) (header *etcdserverpb.ResponseHeader, led bool, err error) {
	for {
		as := created(l.Key, l.Revision)
		if l.Modified != 0 {
			as = append(as, modified(l.Key, l.Modified)...)
		}
		res, err := kv.Txn(ctx, &etcdserverpb.TxnRequest{
			Compare: as,
			Success: []*etcdserverpb.RequestOp{do},
			Failure: []*etcdserverpb.RequestOp{get(&etcdserverpb.RangeRequest{Key: l.Key, KeysOnly: true})},
		})
		if err != nil || res.Succeeded {
			return res.GetHeader(), err == nil, err
		}
		now := onlyKV(res.Responses[0].GetResponseRange())
		if l.Modified == 0 || now.CreateRevision != l.Revision {
			return res.Header, false, nil
		}
		l.Modified = now.ModRevision
	}
}

// Leader returns the key and the value of the present leader, or ErrNoLeader.
func Leader(ctx context.Context, kv KV, name []byte) (*mvccpb.KeyValue, *etcdserverpb.ResponseHeader, error) {
	res, err := kv.Range(ctx, oldestKey(prefix(name)))
	if err != nil {
		return nil, nil, err
	}
	if len(res.Kvs) == 0 {
		return nil, nil, ErrNoLeader
	}
	return res.Kvs[0], res.Header, nil
}

// Observe passes the leader's record to the callback see, for each new leader and for each change of a
// leader's value. It returns when the callback fails, ctx ends, or kv fails with an error other than
// errs.Compacted.
func Observe(ctx context.Context, kv KV, name []byte, see func(*mvccpb.KeyValue, *etcdserverpb.ResponseHeader) error) error {
	o := observer{kv: kv, prefix: prefix(name), see: see}
	for {
		if err := o.follow(ctx); err != nil && !errors.Is(err, errs.Compacted) {
			return err
		}
	}
}

// observer follows one leader after the other.
type observer struct {
	kv     KV
	prefix []byte
	see    func(*mvccpb.KeyValue, *etcdserverpb.ResponseHeader) error
	last   *mvccpb.KeyValue // the record last passed to see
}

// follow reports the present leader, or the next one, until its leadership ends.
func (o *observer) follow(ctx context.Context) error {
	res, err := o.kv.Range(ctx, oldestKey(o.prefix))
	if err != nil {
		return err
	}
	if len(res.Kvs) > 0 {
		if err := o.show(res.Kvs[0], res.Header); err != nil {
			return err
		}
		return o.listen(ctx, res.Kvs[0].Key, res.Header.Revision+1)
	}
	leader, header, err := o.awaitLeader(ctx, res.Header.Revision+1)
	if err != nil {
		return err
	}
	if err := o.show(leader, header); err != nil {
		return err
	}
	return o.listen(ctx, leader.Key, leader.ModRevision+1)
}

// listen reports changes of a leader's value from the revision start on, until its key is
// deleted.
func (o *observer) listen(ctx context.Context, key []byte, start int64) error {
	w, err := o.kv.Watch(ctx, key, nil, start)
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		res, err := w.Next(ctx)
		if err != nil {
			return err
		}
		for _, e := range res.Events {
			if e.Type == mvccpb.Event_DELETE {
				return nil
			}
			if err := o.show(e.Kv, res.Header); err != nil {
				return err
			}
		}
	}
}

// awaitLeader blocks until a key under o.prefix is written at revision start or later. The election
// must have no leader at start-1.
func (o *observer) awaitLeader(ctx context.Context, start int64) (*mvccpb.KeyValue, *etcdserverpb.ResponseHeader, error) {
	w, err := o.kv.Watch(ctx, o.prefix, prefixEnd(o.prefix), start)
	if err != nil {
		return nil, nil, err
	}
	defer w.Close()
	for {
		res, err := w.Next(ctx)
		if err != nil {
			return nil, nil, err
		}
		for _, e := range res.Events {
			if e.Type == mvccpb.Event_PUT {
				return e.Kv, res.Header, nil
			}
		}
	}
}

// show calls see unless the record is the same as the last one. The record of a new leader
// may be older than that of its predecessor: it was written when its campaign began.
func (o *observer) show(kv *mvccpb.KeyValue, header *etcdserverpb.ResponseHeader) error {
	if o.last != nil && bytes.Equal(kv.Key, o.last.Key) && kv.ModRevision == o.last.ModRevision {
		return nil
	}
	o.last = kv
	return o.see(kv, header)
}
