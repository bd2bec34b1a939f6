package service

import (
	"context"
	"errors"
	"sync"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/lockpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/recipe"
	"etcd.alt/internal/rpc"
)

// sessionTTL is the TTL in seconds of the lease for a caller without one.
const sessionTTL = 60

// waiting returns the context and the KV of a call that may block without limit. The context also
// ends when the member stops, and when the signing key of the call's token is removed. If the
// client requires a leader, it ends after leaderlessLooks election timeouts without one. The
// caller must call cancel.
func (s *Service) waiting(ctx context.Context, stream *rpc.Stream) (_ context.Context, kv localKV, cancel func()) {
	ctx, end := context.WithCancelCause(ctx)
	one := &keepAlive{stream: stream, needsLeader: access.NeedsLeader(stream)}
	one.cancel = func() { end(one.ended) }
	if err := s.keepAlives.add(one); err != nil {
		end(err)
	}
	// If this member has not learned yet that authentication was enabled, it has not validated the token.
	if !s.c.Machine.View().Auth.Enabled && s.access.CredentialOf(stream).HasToken() {
		if err := s.awaitBarrier(ctx); err != nil {
			end(err)
		}
	}
	kv = localKV{s, s.access.WaitingCredentialOf(stream)}
	var checking sync.WaitGroup
	if kv.who.HasToken() {
		checking.Go(func() {
			if err := s.access.AwaitKeyRemoval(ctx, kv.who); err != nil {
				end(err)
			}
		})
	}
	return ctx, kv, func() {
		_ = s.keepAlives.remove(one) // the reason is also the cause of ctx, which the call returns
		end(nil)
		checking.Wait()
	}
}

// recipeError returns the error of a call of Lock or Election. If the member stops or has no leader, the error is
// Unavailable, so that clients repeat the call at another member. All others are Unknown; see access.UnknownError.
func recipeError(err error) error {
	if errors.Is(err, errs.Stopped) || errors.Is(err, errs.NoLeader) {
		return toStatus(err)
	}
	return access.UnknownError(err)
}

// session returns the lease of a caller. If the caller has none, it grants one and keeps it
// alive until ctx ends.
func (s *Service) session(ctx context.Context, lease int64) (int64, error) {
	if lease != 0 {
		return lease, nil
	}
	if !s.hasRoom(machine.CostOfGrant, 0, itemMemory) {
		s.Kick() // for the alarm that hasRoom may have proposed
		return 0, errs.NoSpace
	}
	r, err := s.proposer.Propose(ctx, auth.Subject{}, &etcdserverpb.InternalRaftRequest{LeaseGrant: &etcdserverpb.LeaseGrantRequest{TTL: sessionTTL, ID: s.newLeaseID()}})
	if err != nil {
		return 0, err
	}
	id, pace := r.Granted.ID, time.Duration(r.Granted.TTL)*time.Second/3
	s.waits.Go(func() {
		t := time.NewTicker(pace)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				// If this renewal fails, there is time left for another one.
				_, _ = s.lessor.Renew(ctx, id)
			case <-ctx.Done():
				return
			}
		}
	})
	return id, nil
}

// ticket describes the lock or candidacy of a call. Service.Close waits for the ticket's
// goroutines, which may outlive the call.
func (s *Service) ticket(name []byte, lease int64, value []byte) recipe.Ticket {
	return recipe.Ticket{Name: name, Lease: lease, Value: value, Go: s.waits.Go}
}

// lock serves Lock.Lock. It returns when the caller has the lock.
func (s *Service) lock(ctx context.Context, stream *rpc.Stream) error {
	var r lockpb.LockRequest
	if err := s.receiveCounted(ctx, stream, &r, &s.large.lasting); err != nil {
		return err
	}
	ctx, kv, cancel := s.waiting(ctx, stream)
	defer cancel()
	lease, err := s.session(ctx, r.Lease)
	if err != nil {
		return recipeError(err)
	}
	o, err := recipe.Lock(ctx, kv, s.ticket(r.Name, lease, nil))
	if err != nil {
		return recipeError(err)
	}
	return stream.Send(&lockpb.LockResponse{Header: o.Header, Key: o.Key})
}

// unlock serves Lock.Unlock.
func (s *Service) unlock(ctx context.Context, stream *rpc.Stream) error {
	var r lockpb.UnlockRequest
	if err := s.receiveCounted(ctx, stream, &r, &s.large.running); err != nil {
		return err
	}
	header, err := recipe.Unlock(ctx, s.newLocalKV(stream), r.Key)
	if err != nil {
		return recipeError(err)
	}
	return stream.Send(&lockpb.UnlockResponse{Header: header})
}
