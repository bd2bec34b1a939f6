package recipe

import (
	"context"
	"errors"
	"strings"

	"etcd.alt/api/etcdserverpb"
)

// ErrSessionExpired is returned if the lease ends before the lock is held.
var ErrSessionExpired = errors.New("mutex: session is expired")

// ErrLocked is returned by TryLock if another lease holds the lock.
var ErrLocked = errors.New("mutex: Locked by another session")

// Ownership describes a lock that is held.
type Ownership struct {
	// Key exists for as long as the lock is held.
	Key []byte
	// Revision is the creation revision of Key, a fencing token.
	Revision int64
	// Header is the header of the last answer.
	Header *etcdserverpb.ResponseHeader
}

// Lock blocks until the ticket's lease holds the lock. Calls with the same lease share it.
// After the wait Lock reads the key again, and returns ErrSessionExpired if the lease has
// ended. If ctx ends, the call leaves the queue.
func Lock(ctx context.Context, kv KV, t Ticket) (*Ownership, error) {
	at, err := acquire(ctx, kv, t, ErrSessionExpired)
	if err != nil {
		return nil, err
	}
	return at.ownership(), nil
}

// TryLock is like Lock, but returns ErrLocked instead of waiting.
func TryLock(ctx context.Context, kv KV, t Ticket) (*Ownership, error) {
	at, err := queue(ctx, kv, t)
	if err != nil {
		return nil, err
	}
	if !at.head {
		if t.Late == nil {
			leave(ctx, kv, at)
		}
		return nil, ErrLocked
	}
	return at.ownership(), nil
}

func (at *place) ownership() *Ownership {
	return &Ownership{Key: at.key, Revision: at.created, Header: at.header}
}

// Abandon deletes the key of a lease for a name, unless used() reports that a call is using the key. The
// callback runs after the key has been read. If a call writes the key after that, the deletion changes
// nothing, and used() is called again: the write may be a delayed one. A key that was created anew stays.
func Abandon(ctx context.Context, kv KV, name []byte, lease int64, used func() bool) error {
	key := keyOf(name, lease)
	res, err := kv.Range(ctx, &etcdserverpb.RangeRequest{Key: key, KeysOnly: true})
	if err != nil || len(res.Kvs) == 0 {
		return err
	}
	for now := res.Kvs[0]; now.CreateRevision == res.Kvs[0].CreateRevision && !used(); {
		txn, err := kv.Txn(ctx, &etcdserverpb.TxnRequest{
			Compare: modified(key, now.ModRevision),
			Success: []*etcdserverpb.RequestOp{remove(key)},
			Failure: []*etcdserverpb.RequestOp{get(&etcdserverpb.RangeRequest{Key: key, KeysOnly: true})},
		})
		if err != nil || txn.Succeeded {
			return err
		}
		now = onlyKV(txn.Responses[0].GetResponseRange())
	}
	return nil
}

// NameOf returns the lock or election name in a key of this lease. ok is false if the key does not
// have the form NAME/LEASE.
func NameOf(key []byte, lease int64) (name string, ok bool) {
	return strings.CutSuffix(string(key), string(keyOf(nil, lease)))
}

// Unlock releases the lock with this key, for all calls that share it. It is not an error if the lock is not
// held.
func Unlock(ctx context.Context, kv KV, key []byte) (*etcdserverpb.ResponseHeader, error) {
	res, err := kv.Txn(ctx, &etcdserverpb.TxnRequest{Success: []*etcdserverpb.RequestOp{remove(key)}})
	if err != nil {
		return nil, err
	}
	return res.Header, nil
}
