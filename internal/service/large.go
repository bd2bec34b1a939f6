package service

import (
	"context"

	"etcd.alt/api/errs"
	"etcd.alt/internal/access"
	"etcd.alt/internal/rpc"
)

const (
	// smallRequest is the size up to which only the number of waiting requests is limited.
	smallRequest = 4 << 10
	// maxLargeBytes is the default of Config.MaxLargeBytes.
	maxLargeBytes = 128 << 20
)

// largeRequests sums the requests above smallRequest that wait outside the raft log. The windows of a connection do not
// limit them, because they are credited when a handler has received the request.
type largeRequests struct {
	atBarrier pendingBytes // of new watchers, and of reads at a barrier; its queue also keeps calls that have ended
	running   pendingBytes // of reads, and of short calls with a goroutine
	unchecked pendingBytes // of transactions that wait for their check; reads of slow clients must not displace them
	lasting   pendingBytes // of calls that may wait without limit; they must not displace reads
}

// largeBytes returns the bytes of a request that count in largeRequests.
func largeBytes(payload []byte) int64 {
	if len(payload) <= smallRequest {
		return 0
	}
	return int64(len(payload))
}

// admitRead counts a large request of a read until its call has ended. If there is no room, admitRead answers the call
// and returns false.
func (s *Service) admitRead(c *rpc.Call) bool {
	n := largeBytes(c.Payload())
	if n == 0 {
		return true
	}
	if !s.large.running.admit(n, s.c.MaxLargeBytes) {
		fail(c, errs.TooManyRequests)
		return false
	}
	// A job of the call may still wait for a worker. So the release waits in the same queue.
	context.AfterFunc(c.Keep().Context(), func() { s.workers.enqueue(c, func() { s.large.running.release(n) }) })
	return true
}

// receiveCounted is like receive, for a call that waits with its request. A large request counts in sum until ctx ends.
func (s *Service) receiveCounted(ctx context.Context, stream *rpc.Stream, r request, sum *pendingBytes) error {
	payload, err := stream.Recv()
	if err != nil {
		return err
	}
	if err := unmarshal(r, payload); err != nil {
		return err
	}
	access.AuditRequest(stream, r)
	if n := largeBytes(payload); n > 0 {
		if !sum.admit(n, s.c.MaxLargeBytes) {
			return toStatus(errs.TooManyRequests)
		}
		context.AfterFunc(ctx, func() { sum.release(n) })
	}
	return nil
}
