// Package lessor renews leases and revokes expired ones. Only the leader does so; other members forward requests to
// the leader.
package lessor

import (
	"context"
	"time"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/proposer"
	"etcd.alt/internal/replica"
)

// Config has the parts of a Lessor. All fields must be set.
type Config struct {
	Clock    *Clock
	Proposer *proposer.Proposer
	Replica  *replica.Replica
	// Heartbeat is the time between two ticks of the replica.
	Heartbeat time.Duration
	// View returns the published state.
	View func() *machine.View
	// Mixed reports whether another member is known to run upstream's etcd.
	Mixed func() bool
	// Renew and TimeToLive ask the leader about a lease, at one of its peer URLs. errs.LeaseNotFound is a final
	// answer; after any other error the call is retried.
	Renew      func(ctx context.Context, urls []string, id int64) (ttl int64, err error)
	TimeToLive func(ctx context.Context, urls []string, id int64, keys bool) (*etcdserverpb.LeaseTimeToLiveResponse, error)
	// RenewBatch calls RenewBatchHere at the leader. If the leader does not support that, all TTLs are 0.
	RenewBatch func(ctx context.Context, urls []string, ids []int64) (ttls []int64, err error)
	// BatchConnections returns how many calls of RenewBatch can run without waiting for a connection.
	BatchConnections func() int
	// Stop is closed when the member stops.
	Stop <-chan struct{}
}

// Lessor serves requests about leases. Run revokes expired ones.
type Lessor struct {
	c           Config
	short, long *merger // see shortTTL
}

// New returns a Lessor.
func New(c Config) *Lessor {
	l := &Lessor{c: c}
	l.short, l.long = newMerger(l.forwardBatch, c.BatchConnections), newMerger(l.forwardBatch, c.BatchConnections)
	return l
}

// keeperLocked returns the Keeper, promoted for the term in which this member leads. It returns
// nil if this member does not lead, or has not applied everything from earlier leaders yet.
// After a promotion, Clock.Applied may report changes that the Keeper already has. The lock is
// released during a promotion.
func (l *Lessor) keeperLocked() *lease.Keeper {
	c := l.c.Clock
	for {
		for c.mu.promoting {
			c.promoted.Wait()
		}
		k, raft := c.mu.keeper, l.c.Replica.Status()
		if raft.Established && raft.Term == k.Term() {
			return k
		}
		c.wakeLocked()
		if !raft.IsLeader || raft.Term != k.ExpectedTerm() {
			k.Demote()
		}
		if !raft.Established {
			return nil
		}
		c.promoteLocked(raft.Term, l.c.View().Leases)
	}
}
