package lessor

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/replica"
)

const (
	// interval is the time between two searches for expired leases.
	interval = 100 * time.Millisecond
	// revokePause is the pause between two batches of revocations, in which other requests are
	// processed.
	revokePause = 10 * time.Millisecond
	// countedKeys is the number at which counting the keys of an expired lease stops.
	countedKeys = lease.MostRevokedKeys + 1
)

// Run revokes expired leases and checkpoints the others while this member leads. It returns when
// the member stops.
func (l *Lessor) Run() {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		for l.tick() {
			continue // tick releases the lock between rounds
		}
		select {
		case <-tick.C:
		case <-l.c.Clock.more:
			time.Sleep(revokePause)
		case <-l.c.Stop:
			return
		}
	}
}

// tick proposes the due checkpoints and revocations, and reports whether there is more to do at once. It proposes
// them under the lock, so the log has them in the order in which the Keeper decided on them. The proposals are
// valid in this term only.
func (l *Lessor) tick() (more bool) {
	c := l.c.Clock
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.decisions.prune()
	l.pruneRevocationsLocked()
	k := l.keeperLocked()
	view := l.c.View()
	if k == nil {
		c.mu.lag = l.lag(l.c.Replica.Ticks(), c.now()) // only the ticks of a leader count
		return false
	}
	l.countTicksLocked(k)
	if l.c.Replica.Status().Transferring {
		k.DoubtLeader(c.now())
	}
	if revocationBlocked(view) {
		c.wakeLocked()
		return false
	}
	mixed := l.c.Mixed()
	if !mixed {
		c.mu.reset = 0
	} else if c.mu.reset != k.Term() && l.resetLocked(k) == nil {
		c.mu.reset = k.Term()
	}
	due := k.Look(c.now(), func(id int64) int { return view.Leases.CountKeys(id, countedKeys) })
	if len(due.Checkpoint) > 0 && !mixed {
		_ = l.checkpointLocked(k.Term(), due.Checkpoint, c.mu.decisions.add(due.Checkpoint...)) // a later checkpoint makes up for a lost one
	}
	if len(due.Revoke) > 0 {
		l.revokeLocked(k, due.Revoke)
	}
	if len(due.Revoke)+len(due.Checkpoint) > 0 {
		l.c.Replica.Kick()
	}
	return due.More
}

// missedTicks is how many ticks raft may miss before the Keeper is told. The time of a single tick is not exact.
const missedTicks = 2

// countTicksLocked tells the Keeper whether raft ticks in time. Its caller runs even while the raft loop hangs in a write.
// The status is then outdated.
func (l *Lessor) countTicksLocked(k *lease.Keeper) {
	c := l.c.Clock
	ticks, now := l.c.Replica.Ticks(), c.now()
	if lag := l.lag(ticks, now); lag-c.mu.lag > missedTicks*l.c.Heartbeat {
		c.mu.lag = lag
		k.MissedTicks(now)
	}
	if ticks != c.mu.ticks {
		c.mu.ticks = ticks
		k.Ticked(now)
	}
}

// lag returns by how much a number of ticks is behind the time.
func (l *Lessor) lag(ticks int64, now time.Duration) time.Duration {
	return now - time.Duration(ticks)*l.c.Heartbeat
}

// resetLocked logs the full TTL of all leases that have a checkpoint. A cluster with a member of upstream must have no
// checkpoints. With its default settings, such a leader renews a lease only to the remaining TTL of the checkpoint, but
// answers with the full TTL. It also leaves the checkpoint in the log, so the next leader would end the lease early, too.
func (l *Lessor) resetLocked(k *lease.Keeper) error {
	defer l.c.Replica.Kick()
	for leases := range slices.Chunk(k.Reset(l.c.Clock.now()), lease.MostCheckpoints) {
		if err := l.checkpointLocked(k.Term(), leases, resetting{l.c.Clock, k.Term()}); err != nil {
			return err
		}
	}
	return nil
}

// resetting receives the result of a checkpoint of resetLocked.
type resetting struct {
	clock *Clock
	term  uint64
}

// Done implements replica.Caller. After a failure, the next tick repeats the reset.
func (r resetting) Done(_ any, err error) {
	c := r.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil && c.mu.reset == r.term {
		c.mu.reset = 0
	}
}

// revocationBlocked reports whether leases cannot be revoked at present: the alarm CORRUPT
// forbids it.
func revocationBlocked(view *machine.View) bool {
	return view.Members.Alarmed(etcdserverpb.AlarmType_CORRUPT)
}

// checkpointLocked proposes a checkpoint of leases.
func (l *Lessor) checkpointLocked(term uint64, leases []lease.Lease, caller replica.Caller) error {
	r := &etcdserverpb.InternalRaftRequest{
		Header:          &etcdserverpb.RequestHeader{ID: l.c.Proposer.NewID()},
		LeaseCheckpoint: &etcdserverpb.LeaseCheckpointRequest{},
	}
	for _, one := range leases {
		r.LeaseCheckpoint.Checkpoints = append(r.LeaseCheckpoint.Checkpoints, &etcdserverpb.LeaseCheckpoint{ID: one.ID, Remaining_TTL: one.Remaining})
	}
	return l.c.Proposer.ProposeInTerm(term, r, caller)
}

// revokeLocked proposes the revocation of leases, each in an entry of its own.
func (l *Lessor) revokeLocked(k *lease.Keeper, ids []int64) {
	c := l.c.Clock
	left := &atomic.Int64{}
	left.Store(int64(len(ids)))
	for i, id := range ids {
		err := l.c.Proposer.ProposeInTerm(k.Term(), &etcdserverpb.InternalRaftRequest{
			Header:      l.ownHeader(),
			LeaseRevoke: &etcdserverpb.LeaseRevokeRequest{ID: id},
		}, &expired{c, id, left, c.mu.decisions.addExpiry(id)})
		if err != nil { // the others would be refused, too
			for _, id := range ids[i:] {
				k.Retry(id, c.now())
			}
			left.Add(int64(i - len(ids)))
			return
		}
	}
}

// ownHeader returns the header for a write that this member originates. If auth is enabled, the
// user is root.
func (l *Lessor) ownHeader() *etcdserverpb.RequestHeader {
	h := &etcdserverpb.RequestHeader{ID: l.c.Proposer.NewID()}
	if users := l.c.View().Auth; users.Enabled {
		h.Username, h.AuthRevision = auth.Root, users.Revision
	}
	return h
}

// expired receives the result of the revocation of an expired lease.
type expired struct {
	clock    *Clock
	id       int64
	left     *atomic.Int64 // unfinished revocations of the same batch
	decision decision
}

// Done implements replica.Caller.
func (e *expired) Done(_ any, err error) {
	c := e.clock
	e.decision.Done(nil, err)
	switch {
	case err == nil:
		c.expired.Add(1)
	case !errors.Is(err, errs.LeaseNotFound): // retry, unless a client has revoked the lease
		c.mu.Lock()
		c.mu.keeper.Retry(e.id, c.now())
		c.mu.Unlock()
	}
	if e.left.Add(-1) == 0 {
		select {
		case c.more <- struct{}{}:
		default:
		}
	}
}
