package client

import (
	"context"
	"slices"
	"time"

	"etcd.alt/api/etcdserverpb"
)

// LeasingFor does the same as Leasing, with another TTL in seconds.
func (c *Client) LeasingFor(prefix string, ttl int64) (cached *Client, release func()) {
	return c.leasing(prefix, ttl)
}

// AcquireLate has a client of Leasing create the leasing key of a key after release.
func (c *Client) AcquireLate(ctx context.Context, key string, release func()) {
	req := &etcdserverpb.RangeRequest{Key: []byte(key)}
	one, _ := c.leases.cached(key, req, time.Now())
	release()
	in := *c
	in.leases = nil
	_, _ = c.leases.acquire(ctx, &in, one, req)
}

// AcquireAgain tries to cache key with an entry that the cache has dropped.
func (c *Client) AcquireAgain(ctx context.Context, key string) {
	l := c.leases
	l.mu.Lock()
	dropped := &leased{lease: l.mu.lease}
	l.mu.Unlock()
	_, _ = l.acquire(ctx, l.c, dropped, &etcdserverpb.RangeRequest{Key: []byte(key)})
}

// anyStream reports whether f is true of a watch stream.
func (c *Client) anyStream(f func(*watchStream) bool) bool {
	c.watches.mu.Lock()
	defer c.watches.mu.Unlock()
	for _, streams := range c.watches.mu.streams {
		if slices.ContainsFunc(streams, f) {
			return true
		}
	}
	return false
}

// HasLaggingWatch reports whether the queue of a watch has overflowed.
func (c *Client) HasLaggingWatch() bool {
	return c.anyStream(func(s *watchStream) bool {
		for w := range s.watchers {
			if w.lagging {
				return true
			}
		}
		return false
	})
}

// HasSentProgressRequests reports whether no progress request waits to be sent.
func (c *Client) HasSentProgressRequests() bool {
	return !c.anyStream(func(s *watchStream) bool { return s.progress })
}
