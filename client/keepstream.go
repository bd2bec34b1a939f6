package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"etcd.alt/api/etcdserverpb"
)

// keepStream is a stream of keep-alives.
type keepStream struct {
	k        *keeper
	c        *Client
	due      chan []LeaseID // leases to send a request for
	broken   chan error
	answered atomic.Bool
	cancel   context.CancelFunc
	routines *sync.WaitGroup
	// late has the times of the pending requests after retire, and is nil before. keeper.mu guards it.
	late map[LeaseID]time.Time
}

// routineSend opens the stream, and sends a request for each lease that is due, until ctx ends.
func (s *keepStream) routineSend(ctx context.Context, token string) {
	stream, err := s.c.openKeepAlive(ctx, token, &s.k.asked)
	if err != nil {
		s.broken <- err
		return
	}
	s.routines.Go(func() { s.routineReceive(ctx, stream) })
	for {
		select {
		case due := <-s.due:
			for _, id := range due {
				if err := sendTo(ctx, stream, &etcdserverpb.LeaseKeepAliveRequest{ID: int64(id)}); err != nil {
					s.broken <- err
					return
				}
			}
		case <-ctx.Done():
			return
		}
	}
}

// routineReceive passes responses to the keeper until the stream ends.
func (s *keepStream) routineReceive(ctx context.Context, stream grpc.ClientStream) {
	for {
		res, err := receive[LeaseKeepAliveResponse](ctx, stream)
		if err != nil {
			s.broken <- err
			return
		}
		s.received(stream, res, time.Now())
	}
}

// retire is called when the keeper stops sending on the stream. A silent member may only be slow, and a new request
// would then be answered too late. So the first silent stream stays open, until a later one delivers an answer.
func (s *keepStream) retire(silent bool) {
	k := s.k
	k.mu.Lock()
	defer k.mu.Unlock()
	s.late = map[LeaseID]time.Time{}
	if !silent || k.mu.former != nil {
		s.cancel()
		return
	}
	k.mu.former = s
	for id, one := range k.mu.kept {
		if !one.asked.IsZero() && k.mu.stale[id] == 0 {
			s.late[id] = one.asked
		}
	}
}

// received passes an answer to the keeper.
func (s *keepStream) received(stream grpc.ClientStream, res *LeaseKeepAliveResponse, now time.Time) {
	k, id := s.k, LeaseID(res.ID)
	k.mu.Lock()
	defer k.mu.Unlock()
	if s.late == nil {
		if !s.answered.Swap(true) {
			k.asked.keep(stream)
		}
		k.closeFormerLocked()
		k.answeredLocked(res, now)
		return
	}
	asked, pending := s.late[id]
	if one := k.mu.kept[id]; pending && one != nil && asked.Add(lifeOf(res.TTL)).After(one.deadline) {
		k.renewedLocked(one, res, asked, now)
	}
	if delete(s.late, id); len(s.late) == 0 && k.mu.former == s {
		k.closeFormerLocked()
	}
}

// closeFormerLocked closes the stream that retire has left open, if there is one.
func (k *keeper) closeFormerLocked() {
	if k.mu.former != nil {
		k.mu.former.cancel()
		k.mu.former = nil
	}
}
