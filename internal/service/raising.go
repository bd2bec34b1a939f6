package service

import (
	"sync"
	"sync/atomic"

	"etcd.alt/internal/rpc"
)

// maxRefused limits the calls that wait for an alarm. Further ones get their error at once.
const maxRefused = 1024

// raising is the pending proposal of this member's alarm NOSPACE. Refused writes wait for it, so that their clients
// find the alarm after the error. It is safe for concurrent use.
type raising struct {
	failed atomic.Bool // a proposal has failed since the last RetryQuota

	mu      sync.Mutex
	pending bool
	refused []*rpc.Call
}

// begin reports whether the caller must propose the alarm, and then call end.
func (r *raising) begin() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	was := r.pending
	r.pending = true
	return !was
}

// hold keeps a call until end. It returns false if no proposal is pending, or too many calls wait.
func (r *raising) hold(c *rpc.Call) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.pending || len(r.refused) == maxRefused {
		return false
	}
	r.refused = append(r.refused, c.Keep())
	return true
}

// end returns the waiting calls, which the caller must answer.
func (r *raising) end() (refused []*rpc.Call) {
	r.mu.Lock()
	defer r.mu.Unlock()
	refused, r.refused, r.pending = r.refused, nil, false
	return refused
}
