package service

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/lessor"
	"etcd.alt/internal/pbwire"
	"etcd.alt/internal/rpc"
)

// keepAlives has the open streams of Lease.LeaseKeepAlive, and the calls that wait for a lock or an
// election. They may run indefinitely, so the member must end them.
type keepAlives struct {
	mu struct {
		sync.Mutex
		streams map[*keepAlive]struct{}
		ended   error // why no further stream is accepted
	}
	leaderless time.Duration // when a leader was last known
	behind     time.Duration // when this member last followed one; see Service.followsLeader
}

// keepAlive is an open stream.
type keepAlive struct {
	stream      *rpc.Stream
	cancel      context.CancelFunc
	needsLeader bool
	renews      bool  // it is a stream of LeaseKeepAlive
	ended       error // why the member has ended it; guarded by keepAlives.mu
}

func (k *keepAlives) add(one *keepAlive) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.ended != nil {
		return k.mu.ended
	}
	if k.mu.streams == nil {
		k.mu.streams = map[*keepAlive]struct{}{}
	}
	k.mu.streams[one] = struct{}{}
	return nil
}

// remove removes a stream. It returns the reason if the member has ended it, else nil.
func (k *keepAlives) remove(one *keepAlive) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.mu.streams, one)
	return one.ended
}

// stop ends all streams, and refuses new ones.
func (k *keepAlives) stop() {
	k.mu.Lock()
	k.mu.ended = errs.Stopped
	k.mu.Unlock()
	k.end(errs.Stopped, func(*keepAlive) bool { return true })
}

// end ends the streams that the callback selects.
func (k *keepAlives) end(why error, selects func(*keepAlive) bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for one := range k.mu.streams {
		if one.ended == nil && selects(one) {
			one.ended = why
			one.stream.StopRecv()
			one.cancel()
		}
	}
}

// look ends the streams that need a leader once no leader has been known for the duration patience. If the member has known
// one but was stalled, renewals go on, because they rarely need its disk. Only one goroutine may call look.
func (k *keepAlives) look(known, follows bool, now, patience time.Duration) {
	if known {
		k.leaderless = now
	}
	if follows {
		k.behind = now
	} else if now >= k.behind+patience {
		lost := now >= k.leaderless+patience
		k.end(errs.NoLeader, func(one *keepAlive) bool { return one.needsLeader && (lost || !one.renews) })
	}
}

// leaderInterval is the time between two checks whether there is a leader.
const leaderInterval = 100 * time.Millisecond

// routineKeepAlives ends streams when the leader is gone or the member stops.
func (s *Service) routineKeepAlives() {
	began, patience := time.Now(), leaderlessLooks*s.watches.c.ElectionTimeout
	tick := time.NewTicker(leaderInterval)
	defer tick.Stop()
	drain := s.drain
	for {
		select {
		case <-tick.C:
			s.keepAlives.look(s.knowsLeader(), s.followsLeader(), time.Since(began), patience)
		case <-drain:
			drain = nil
			s.keepAlives.stop()
		case <-s.stop:
			return
		}
	}
}

// leaseKeepAlive serves Lease.LeaseKeepAlive.
func (s *Service) leaseKeepAlive(ctx context.Context, stream *rpc.Stream) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	one := &keepAlive{stream: stream, cancel: cancel, renews: true, needsLeader: access.NeedsLeader(stream)}
	if err := s.keepAlives.add(one); err != nil {
		return toStatus(err)
	}
	renewals := s.lessor.NewStream(ctx, stream.StopRecv)
	refused, err := s.serveKeepAlive(ctx, stream, renewals)
	err = cmp.Or(renewals.Close(err), refused)
	if why := s.keepAlives.remove(one); why != nil {
		err = why
	}
	return toStatus(err)
}

// mostAtOnce limits the renewals of a stream that are processed together.
const mostAtOnce = lease.MostCheckpoints

// serveKeepAlive renews leases. For a lease that does not exist it answers with a TTL of 0, and the stream goes on.
// If a request is denied or cannot be read, the reason is in refused. The requests before it are renewed, and their
// deferred answers must still be sent. Other failures are in err.
func (s *Service) serveKeepAlive(ctx context.Context, stream *rpc.Stream, renewals *lessor.Stream) (refused, err error) {
	var all []lessor.Renewal
	for refused == nil {
		if all, refused = s.receiveRenewals(stream, all[:0]); len(all) == 0 {
			break
		}
		allowed, denied := s.mayRenew(ctx, stream, all)
		if status.Code(toStatus(denied)) == codes.Unavailable {
			return nil, denied // the barrier has failed, so the client should move to another member at once
		}
		if refused = cmp.Or(denied, refused); allowed == 0 {
			break
		}
		reply := keepAliveReply{header: s.header(s.c.Machine.View().Keys.Revision)}
		err := renewals.RenewEach(all[:allowed], func(id, ttl int64) error {
			reply.id, reply.ttl = id, ttl
			err := stream.Send(&reply)
			if err != nil {
				noteFailed(&s.counts.keepAliveSend, err)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return refused, nil
}

// receiveRenewals waits for a request, and appends those that have arrived to all, up to mostAtOnce. It returns them
// even if the next one fails. At the end of the stream it appends none, and returns no error.
func (s *Service) receiveRenewals(stream *rpc.Stream, all []lessor.Renewal) ([]lessor.Renewal, error) {
	for len(all) == 0 || len(all) < mostAtOnce && stream.Ready() {
		payload, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break // the next Recv returns io.EOF again
		}
		var r etcdserverpb.LeaseKeepAliveRequest
		if err == nil {
			err = unmarshal(&r, payload)
		}
		if err != nil {
			noteFailed(&s.counts.keepAliveReceive, err)
			return all, err
		}
		all = append(all, lessor.Renewal{ID: r.ID})
	}
	return all, nil
}

// mayRenew returns the number of leases before the first denied one, and the reason or nil. If the token or the barrier
// fails, the number is 0. A renewal needs the permission to write the keys of the lease, because it extends their lifetime.
func (s *Service) mayRenew(ctx context.Context, stream *rpc.Stream, all []lessor.Renewal) (allowed int, err error) {
	if !s.c.Machine.View().Auth.Enabled {
		return len(all), nil
	}
	err = s.access.RetryAfterBarrier(ctx, func() error {
		allowed = 0
		by, err := s.access.PermissionsAfterBarrier(ctx, s.access.CredentialOf(stream))
		if err == nil {
			err = by.Auth.CheckUser(by.Subject)
		}
		for err == nil && allowed < len(all) {
			if err = by.Lease(auth.Write, all[allowed].ID); err == nil {
				allowed++
			}
		}
		return err
	})
	if err != nil && !errors.Is(err, errs.PermissionDenied) {
		return 0, err
	}
	return allowed, err
}

// keepAliveReply is a LeaseKeepAliveResponse.
type keepAliveReply struct {
	header  pbwire.Header
	id, ttl int64
}

// SizeVT implements rpc.Message.
func (r *keepAliveReply) SizeVT() int {
	return sizeField(r.header.Size()) + pbwire.SizeUint(2, uint64(r.id)) + pbwire.SizeUint(3, uint64(r.ttl))
}

// MarshalToSizedBufferVT implements rpc.Message.
func (r *keepAliveReply) MarshalToSizedBufferVT(b []byte) (int, error) {
	return fillEnd(b, r.SizeVT(), func(b []byte) []byte {
		return pbwire.AppendUint(pbwire.AppendUint(r.header.AppendTo(b), 2, uint64(r.id)), 3, uint64(r.ttl))
	})
}
