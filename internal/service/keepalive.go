package service

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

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
}

// keepAlive is an open stream.
type keepAlive struct {
	stream      *rpc.Stream
	cancel      context.CancelFunc
	needsLeader bool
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

// end ends the streams that need a leader. If all is set, it ends all streams, and refuses new
// ones.
func (k *keepAlives) end(why error, all bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if all {
		k.mu.ended = why
	}
	for one := range k.mu.streams {
		if (all || one.needsLeader) && one.ended == nil {
			one.ended = why
			one.stream.StopRecv()
			one.cancel()
		}
	}
}

// look ends the streams that need a leader once no leader has been known for the duration patience.
// Only one goroutine may call it.
func (k *keepAlives) look(known bool, now, patience time.Duration) {
	if known {
		k.leaderless = now
	} else if now >= k.leaderless+patience {
		k.end(errs.NoLeader, false)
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
			s.keepAlives.look(s.HasLeader(), time.Since(began), patience)
		case <-drain:
			drain = nil
			s.keepAlives.end(errs.Stopped, true)
		case <-s.stop:
			return
		}
	}
}

// leaseKeepAlive serves Lease.LeaseKeepAlive.
func (s *Service) leaseKeepAlive(ctx context.Context, stream *rpc.Stream) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	one := &keepAlive{stream: stream, cancel: cancel, needsLeader: access.NeedsLeader(stream)}
	if err := s.keepAlives.add(one); err != nil {
		return toStatus(err)
	}
	renewals := s.lessor.NewStream(ctx, stream.StopRecv)
	err := renewals.Close(s.serveKeepAlive(ctx, stream, renewals))
	if why := s.keepAlives.remove(one); why != nil {
		err = why
	}
	return toStatus(err)
}

// mostAtOnce limits the renewals of a stream that are processed together.
const mostAtOnce = lease.MostCheckpoints

// serveKeepAlive renews leases. It processes the requests that have already arrived together, up to
// mostAtOnce. For a lease that does not exist it answers with a TTL of 0, and the stream goes on.
func (s *Service) serveKeepAlive(ctx context.Context, stream *rpc.Stream, renewals *lessor.Stream) error {
	var all []lessor.Renewal
	for {
		all = all[:0]
		for len(all) == 0 || len(all) < mostAtOnce && stream.Ready() {
			payload, err := stream.Recv()
			if err == nil {
				var r etcdserverpb.LeaseKeepAliveRequest
				err = unmarshal(&r, payload)
				all = append(all, lessor.Renewal{ID: r.ID})
			}
			if err != nil && len(all) > 0 && errors.Is(err, io.EOF) {
				break // renew these first; the next Recv returns io.EOF again
			}
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				noteFailed(&s.counts.keepAliveReceive, err)
				return err
			}
		}
		if err := s.mayRenew(ctx, stream, all); err != nil {
			return err
		}
		reply := keepAliveReply{header: s.header(s.c.Machine.View().Keys.Revision)}
		err := renewals.RenewEach(all, func(id, ttl int64) error {
			reply.id, reply.ttl = id, ttl
			err := stream.Send(&reply)
			if err != nil {
				noteFailed(&s.counts.keepAliveSend, err)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
}

// mayRenew returns the reason to deny a caller the renewal of leases, or nil. A renewal needs
// the permission to write the keys of the lease, because it extends their lifetime.
func (s *Service) mayRenew(ctx context.Context, stream *rpc.Stream, all []lessor.Renewal) error {
	if !s.c.Machine.View().Auth.Enabled {
		return nil
	}
	return s.access.RetryAfterBarrier(ctx, func() error {
		by, err := s.access.PermissionsAfterBarrier(ctx, s.access.CredentialOf(stream))
		if err == nil {
			err = by.Auth.CheckUser(by.Subject)
		}
		for i := 0; err == nil && i < len(all); i++ {
			err = by.Lease(auth.Write, all[i].ID)
		}
		return err
	})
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
