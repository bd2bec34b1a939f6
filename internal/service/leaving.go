package service

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/recipe"
)

// leavingKV deletes the key of a Lock or Campaign call that has failed. Such a call often fails because the quorum is
// lost, and the deletion then fails too. The key would later own the lock for as long as its lease is renewed. So the
// deletion is repeated in the background.
type leavingKV struct{ localKV }

// Leaving implements recipe.Leaver. The returned KV needs no valid token, but has only the
// present permissions of the call's user.
func (k localKV) Leaving() recipe.KV { return leavingKV{localKV{k.s, k.who.WithoutToken()}} }

// Txn implements recipe.KV. The transaction must be safe to repeat.
func (k leavingKV) Txn(ctx context.Context, r *etcdserverpb.TxnRequest) (*etcdserverpb.TxnResponse, error) {
	res, err := k.localKV.Txn(ctx, r)
	if transient(err) {
		k.s.waits.Go(func() { k.routineRepeat(r) })
	}
	return res, err
}

// Each repetition follows a pause, and has a timeout.
const (
	leavePause   = time.Second
	leaveTimeout = 5 * time.Second
)

// routineRepeat repeats a transaction until it is applied or refused, or the service is closed. It also ends in a cluster with a
// member of upstream. A later call with the same lease takes the key over there without writing it, and may own the lock by now.
func (k leavingKV) routineRepeat(r *etcdserverpb.TxnRequest) {
	for {
		select {
		case <-time.After(leavePause):
		case <-k.s.stop:
			return
		}
		if k.s.c.Peers.Mixed() {
			return
		}
		if k.s.c.Machine.View().Members.Alarmed(etcdserverpb.AlarmType_CORRUPT) {
			continue // the entry would be refused
		}
		ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
		_, err := k.localKV.Txn(ctx, r)
		cancel()
		if !transient(err) {
			return
		}
	}
}

// transient reports whether a request has failed for lack of a leader or of a quorum, because this member lags, or
// because of the alarm CORRUPT.
func transient(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errs.TooManyRequests) || errors.Is(err, errs.Corrupt) ||
		err != nil && status.Code(toStatus(err)) == codes.Unavailable
}
