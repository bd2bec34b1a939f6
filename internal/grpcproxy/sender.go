package grpcproxy

import (
	"context"
	"sync"

	"google.golang.org/grpc"
)

// sender queues messages for a stream to a member, so that a goroutine that holds a lock never blocks on the stream.
type sender struct {
	mu    sync.Mutex
	queue []raw
	wake  chan struct{} // signaled when a message was queued
}

func newSender() *sender { return &sender{wake: make(chan struct{}, 1)} }

// put adds a message.
func (s *sender) put(m raw) {
	s.mu.Lock()
	s.queue = append(s.queue, m)
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// take removes and returns all messages.
func (s *sender) take() []raw {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.queue
	s.queue = nil
	return all
}

// run sends the queued messages until ctx or the stream ends. The receiver gets the stream's error from RecvMsg.
func (s *sender) run(ctx context.Context, up grpc.ClientStream) {
	for {
		for _, m := range s.take() {
			if up.SendMsg(m) != nil {
				return
			}
		}
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}
	}
}
