package lease

import (
	"cmp"
	"container/heap"
	"math"
	"time"
)

// Pace has the limits of a Keeper. A zero field has a default.
type Pace struct {
	// Extension is added to every lease when a leader takes over, because no client could renew
	// during the election. It is an election timeout; the default is none.
	Extension time.Duration
	// Revokes limits the leases that are being revoked at the same time. The default is 250.
	Revokes int
	// Checkpoints limits the leases that are checkpointed in a second. Further checkpoints are
	// delayed. The default is 5,000.
	Checkpoints int
	// Looks limits the leases that one call of Look examines. The default is 2,000.
	Looks int
}

func (p Pace) withDefaults() Pace {
	p.Revokes = cmp.Or(p.Revokes, 250)
	p.Checkpoints = cmp.Or(p.Checkpoints, 5000)
	p.Looks = cmp.Or(p.Looks, 2000)
	return p
}

const (
	// The remaining TTL of a lease is checkpointed when the logged value is too high by a tenth
	// of the TTL, less intervalLag for the delay of the checkpoint itself. This limits how much
	// a new leader extends a lease. The interval is at least leastInterval, so that many short
	// leases do not fill the log, and at most mostInterval, which is upstream's interval for
	// all leases.
	intervalShare = 10
	intervalLag   = 500 * time.Millisecond
	leastInterval = 1500 * time.Millisecond
	mostInterval  = 5 * time.Minute
	// MostCheckpoints limits the leases in one checkpoint request.
	MostCheckpoints = 1000
	// burst is how early a checkpoint may be written, so that several share a request.
	burst = 200 * time.Millisecond

	// If a new leader finds piledUp or more leases, it delays deadlines so that the number of leases that expire in
	// any second does not exceed the constant spread.
	piledUp = 1000
	spread  = 750

	// If Ticked was not called for an election timeout, a renewal must first confirm the leadership. leastDoubt takes the
	// place of an election timeout that is shorter.
	leastDoubt = 500 * time.Millisecond

	// MostRevokedKeys limits the keys of the leases that are being revoked at the same time, because other writes wait
	// for their deletion. A lease with more keys is revoked alone.
	MostRevokedKeys = 4000

	// retryRevoke is the pause after a failed revocation.
	retryRevoke = 500 * time.Millisecond

	never = time.Duration(math.MaxInt64)
)

// Keeper is the leader's clock for the leases. All times are durations since one fixed moment that the caller
// chooses. The times of renewals must not decrease. A Keeper that is not promoted has no leases.
type Keeper struct {
	pace  Pace
	term  uint64
	held  map[int64]*tenure
	queue queue

	expected uint64                  // the term in which Promote will follow; 0 for none
	young    map[int64]time.Duration // leases granted since BecomeLeader, and when

	marks     uint32        // the last value of tenure.mark
	revoking  int           // number of leases that are being revoked
	deleting  int           // number of their keys
	slot      time.Duration // when the next checkpoint may be written
	extended  time.Duration // end of the extension of Promote or Reset
	confirmed time.Duration // last confirmation of the leadership, or last timely tick
	proven    time.Duration // last confirmation of the leadership
	missed    time.Duration // ticks count again after a confirmation from this time on
}

// tenure is the Keeper's record of a lease.
type tenure struct {
	id       int64
	ttl      time.Duration
	deadline time.Duration // when the lease ends; it decreases only if a renewal ends the delay of unpile
	delay    time.Duration // the part of deadline that unpile has added
	logged   time.Duration // the remaining TTL in the log, as far as known
	keys     int32         // the number of keys, counted when revoking was set
	revoking bool          // its revocation is pending
	// short means that the log has, or may soon have, less than the full TTL, so a renewal needs a checkpoint.
	// lowered means that the last checkpoint passed to Apply has less than the full TTL.
	// mark changes with each call of markShort. Leases do not share a mark, except 0, because an ID may be granted again.
	short   bool
	lowered bool
	mark    uint32
	slotted bool // a checkpoint is scheduled, for the time in the field at

	at    time.Duration // when Look examines the lease next; may be earlier than needed
	place int           // index in the queue
}

// interval returns by how much the remaining TTL in the log may be too high.
func (t *tenure) interval() time.Duration {
	return min(max(t.ttl/intervalShare-intervalLag, leastInterval), mostInterval)
}

// owed returns the deadline without the delay of unpile. Checkpoints count towards it. Otherwise a delayed lease would keep
// its TTL in the log, and each new leader would start it again.
func (t *tenure) owed() time.Duration { return t.deadline - t.delay }

// stale returns when the remaining TTL in the log is too high by the interval, or never if it is too small for that.
func (t *tenure) stale() time.Duration {
	if t.logged <= t.interval() {
		return never
	}
	return after(t.owed()-t.logged, t.interval())
}

// next returns when the lease needs attention.
func (t *tenure) next() time.Duration { return min(t.deadline, t.stale()) }

// seconds converts a TTL of up to MaxTTL to a Duration, which is just large enough for MaxTTL.
func seconds(s int64) time.Duration {
	return time.Duration(min(s, int64(never/time.Second))) * time.Second
}

// after returns t + d, or never if a Duration cannot represent it. t may be negative.
func after(t, d time.Duration) time.Duration {
	if t > 0 && d > never-t {
		return never
	}
	return t + d
}

// NewKeeper returns a Keeper that is not promoted.
func NewKeeper(p Pace) *Keeper { return &Keeper{pace: p.withDefaults()} }

// Term returns the term in which the Keeper was promoted; 0 if it is not.
func (k *Keeper) Term() uint64 { return k.term }

// Len returns the number of leases.
func (k *Keeper) Len() int { return len(k.held) }

// BecomeLeader prepares a promotion: this member leads in term, and has applied everything
// before its first entry of that term. Leases that are granted from now on need no extension. A
// promoted Keeper is demoted.
func (k *Keeper) BecomeLeader(term uint64) {
	k.Demote()
	k.expected, k.young = term, map[int64]time.Duration{}
}

// ExpectedTerm returns the term of the last BecomeLeader, until Promote or Demote; 0 for none.
func (k *Keeper) ExpectedTerm() uint64 { return k.expected }

// Promote starts the clock for the leases of v, when the leader has applied an entry of its own
// term. Each lease gets its remaining TTL from the log plus the extension. The TTL of a lease
// that was granted since BecomeLeader counts from the grant. If there are very many leases,
// their deadlines are spread out until they are renewed.
//
// The first renewal needs ConfirmLeader, because the member may have been suspended and replaced since its election.
func (k *Keeper) Promote(term uint64, v *View, now time.Duration) {
	var young map[int64]time.Duration
	if k.expected == term {
		young = k.young
	}
	k.Demote()
	k.term, k.confirmed, k.proven = term, k.tooOld(now), k.tooOld(now)
	k.extended = after(now, k.pace.Extension)
	k.held = make(map[int64]*tenure, v.Len())
	k.queue = make(queue, 0, v.Len())
	v.Each(func(l Lease) bool {
		from := k.extended
		if granted, own := young[l.ID]; own {
			from = granted
		}
		t := newTenure(l, after(from, seconds(l.Left())))
		k.held[l.ID] = t
		k.queue = append(k.queue, t)
		return true
	})
	if len(k.queue) >= piledUp {
		k.queue.unpile()
	}
	for i, t := range k.queue {
		t.place, t.at = i, t.next()
	}
	heap.Init(&k.queue)
}

// Demote drops all state except the Pace. It is called when this member's leadership in a term has ended.
func (k *Keeper) Demote() { *k = Keeper{pace: k.pace} }

func newTenure(l Lease, deadline time.Duration) *tenure {
	return &tenure{id: l.ID, ttl: seconds(l.TTL), deadline: deadline, logged: seconds(l.Left()), short: l.Remaining > 0}
}

// Apply processes changes of leases. A change may be passed more than once.
func (k *Keeper) Apply(changes []Change, now time.Duration) {
	if k.term == 0 {
		k.applyYoung(changes, now)
		return
	}
	for _, c := range changes {
		t, known := k.held[c.ID]
		switch {
		case c.Kind == Granted && !known:
			t := newTenure(c.Lease, after(now, seconds(c.TTL)))
			k.held[c.ID], t.at = t, t.next()
			heap.Push(&k.queue, t)
		case c.Kind == Revoked && known:
			k.endRevocation(t)
			delete(k.held, c.ID)
			heap.Remove(&k.queue, t.place)
		case c.Kind == Checkpointed && known:
			t.lowered = c.Remaining > 0
			t.short = t.short || t.lowered
			k.heard(t, seconds(c.Left()))
		}
	}
}

// applyYoung records the leases that are granted between BecomeLeader and Promote.
func (k *Keeper) applyYoung(changes []Change, now time.Duration) {
	if k.expected == 0 {
		return
	}
	for _, c := range changes {
		switch _, known := k.young[c.ID]; {
		case c.Kind == Granted && !known:
			k.young[c.ID] = now
		case c.Kind == Revoked:
			delete(k.young, c.ID)
		}
	}
}

// heard records the remaining TTL in the log. If that TTL is higher than before, the next checkpoint may be due
// earlier.
func (k *Keeper) heard(t *tenure, left time.Duration) {
	t.logged = left
	k.advance(t)
}

// advance moves a lease forward in the queue if it needs attention earlier than planned.
func (k *Keeper) advance(t *tenure) {
	if at := t.next(); at < t.at && !t.revoking && !t.slotted {
		t.at = at
		heap.Fix(&k.queue, t.place)
	}
}

// Renewal is the result of a renewal.
type Renewal int

const (
	// Unknown: the lease does not exist, or not any more.
	Unknown Renewal = iota
	// Ended: the lease has ended and is being revoked. The caller waits until it is gone.
	Ended
	// LeadershipUnconfirmed: Ticked was not called for so long that another member may lead. The
	// caller confirms the leadership, calls ConfirmLeader, and renews again.
	LeadershipUnconfirmed
	// Renewed: the lease has its full TTL again.
	Renewed
	// NeedsCheckpoint: renewed, but the log has a smaller remaining TTL, and a new leader would
	// expire the lease too early. The caller checkpoints the full TTL (0), calls
	// CheckpointApplied, and answers the client with its result, or with that of a later Renew.
	NeedsCheckpoint
)

// Renew gives a lease its full TTL again, and returns the TTL in seconds. If the result is NeedsCheckpoint, the
// caller passes mark to CheckpointApplied.
func (k *Keeper) Renew(id int64, now time.Duration) (ttl int64, r Renewal, mark uint32) {
	t, known := k.held[id]
	switch {
	case !known:
		return 0, Unknown, 0
	case t.revoking || now >= t.deadline:
		if t.at <= now { // the caller waits for the revocation, so it passes those of other leases
			t.at = min(t.at, 0)
			heap.Fix(&k.queue, t.place)
		}
		return 0, Ended, 0
	}
	if latest := after(max(now, k.extended), t.ttl); t.deadline > latest { // unpile has delayed it
		t.deadline, t.delay, t.slotted = latest, 0, false // its slot may be later than that
		k.advance(t)
	}
	// Its place in the queue stays; Look corrects it.
	t.deadline, t.delay = max(t.deadline, after(now, t.ttl)), 0
	if k.mayBeReplaced(now) { // the lease must not expire while the confirmation waits for a busy member
		return 0, LeadershipUnconfirmed, 0
	}
	if ttl = int64(t.ttl / time.Second); t.short {
		return ttl, NeedsCheckpoint, t.mark
	}
	return ttl, Renewed, 0
}

// Expedite is called when a call blocks until an expired lease is revoked. The lease then passes those that Renew has
// moved forward, which may be thousands.
func (k *Keeper) Expedite(id int64) {
	if t, known := k.held[id]; known && t.at == 0 {
		t.at = -1
		heap.Fix(&k.queue, t.place)
	}
}

// Ticked records that raft has ticked and still leads. Raft steps down if it loses its majority, but only as long as
// it ticks.
func (k *Keeper) Ticked(now time.Duration) {
	if !k.mayBeReplaced(now) && k.missed <= k.proven {
		k.confirmed = max(k.confirmed, now)
	}
}

// MissedTicks records that raft has ticked less often than time has passed. It would then step down late, and the next leader may
// not extend the leases by enough. So only ConfirmLeader counts, until it is called with a later time.
func (k *Keeper) MissedTicks(now time.Duration) {
	k.confirmed, k.missed = min(k.confirmed, k.proven), max(k.missed, now)
}

// mayBeReplaced reports whether no tick or barrier has confirmed the leadership for an election timeout, or for leastDoubt
// if that is longer. Only ConfirmLeader clears that state: a later tick proves nothing.
func (k *Keeper) mayBeReplaced(now time.Duration) bool { return k.confirmed <= k.tooOld(now) }

// tooOld returns the latest time of a confirmation that no longer counts.
func (k *Keeper) tooOld(now time.Duration) time.Duration {
	return now - max(k.pace.Extension, leastDoubt) - 1
}

// DoubtLeader makes renewals wait for ConfirmLeader. It is called during a transfer of the leadership: the next
// leader begins without an election timeout, while this one may go on ticking for two. A target with a slow disk or link
// may win long after the transfer is aborted, so ticks confirm nothing for the rest of the term.
func (k *Keeper) DoubtLeader(now time.Duration) {
	k.confirmed, k.missed = min(k.confirmed, k.tooOld(now)), never
}

// ConfirmLeader records that this member is known to lead in Term now.
func (k *Keeper) ConfirmLeader(now time.Duration) {
	k.confirmed, k.proven = max(k.confirmed, now), max(k.proven, now)
}

// CheckpointApplied records that a checkpoint with the full TTL was applied. mark is the value that Renew returned.
// The lease is renewed again, because the checkpoint may have taken a long time, and clients count the TTL from the
// answer. The results are those of Renew. If a lower TTL follows that checkpoint in the log, or may follow it,
// the lease needs another checkpoint.
func (k *Keeper) CheckpointApplied(id int64, mark uint32, now time.Duration) (ttl int64, r Renewal, next uint32) {
	if t, known := k.held[id]; known && t.mark == mark && !t.lowered {
		t.short = false
		k.heard(t, t.ttl)
	}
	return k.Renew(id, now)
}

// RequireCheckpoint makes the next renewal of a lease wait for the log. It is called for a new lease if a checkpoint or
// the revocation of an earlier lease with the same ID may follow the grant in the log.
func (k *Keeper) RequireCheckpoint(id int64) {
	if t, known := k.held[id]; known {
		k.markShort(t)
	}
}

// Reset gives the full TTL and the extension to each lease that may have less than its full TTL in the log, unless it has
// ended. It returns these leases, for checkpoints with the full TTL.
func (k *Keeper) Reset(now time.Duration) (leases []Lease) {
	k.extended = after(now, k.pace.Extension)
	for _, t := range k.queue {
		if t.short && !t.revoking && now < t.deadline {
			t.deadline, t.delay = max(t.deadline, after(k.extended, t.ttl)), 0
			leases = append(leases, Lease{ID: t.id, TTL: int64(t.ttl / time.Second)})
		}
	}
	return leases
}

// Left returns the remaining time of a lease, 0 if it has ended. ok is false if the lease does
// not exist.
func (k *Keeper) Left(id int64, now time.Duration) (left time.Duration, ok bool) {
	t, known := k.held[id]
	if !known {
		return 0, false
	}
	return max(t.deadline-now, 0), true
}

// Due is the result of Look.
type Due struct {
	// Revoke has the leases that have ended, roughly in the order of their deadlines. A lease is returned again only
	// after Retry.
	Revoke []int64
	// Checkpoint has the leases to checkpoint with their remaining TTL, at most
	// MostCheckpoints.
	Checkpoint []Lease
	// More means that Look has stopped at Pace.Looks or MostCheckpoints, and may be called
	// again at once.
	More bool
}

// Look returns the leases to revoke and to checkpoint, after a bounded amount of work. keys
// returns the number of keys on a lease; it may stop counting above MostRevokedKeys.
//
// The caller must propose the result before it calls the Keeper again, and only as long as this member leads in Term.
func (k *Keeper) Look(now time.Duration, keys func(id int64) int) (due Due) {
	for range k.pace.Looks {
		if len(k.queue) == 0 || k.queue[0].at > now {
			return due
		}
		switch t := k.queue[0]; {
		case now >= t.deadline:
			n := keys(t.id)
			if k.revoking >= k.pace.Revokes || k.revoking > 0 && k.deleting+n > MostRevokedKeys {
				return due // pending revocations must finish first
			}
			k.revoking++
			k.deleting += n
			t.revoking, t.keys, t.at = true, int32(n), never
			due.Revoke = append(due.Revoke, t.id)
		case t.slotted || now >= t.stale():
			if len(due.Checkpoint) == MostCheckpoints {
				due.More = true
				return due
			}
			if k.mayWrite(t, now) {
				due.Checkpoint = t.write(due.Checkpoint, now)
				k.markShort(t)
			}
		default: // it was renewed
			t.at = t.next()
		}
		heap.Fix(&k.queue, 0)
	}
	due.More = true
	return due
}

// mayWrite reports whether a lease may be checkpointed now. If not, it schedules the
// checkpoint, unless the lease was renewed while it waited or expires first.
func (k *Keeper) mayWrite(t *tenure, now time.Duration) bool {
	if t.slotted {
		t.slotted = false
		if now < t.stale() {
			t.at = t.next()
			return false
		}
		return true
	}
	slot := max(k.slot, now)
	if slot >= t.deadline { // the lease expires before the slot
		t.at = t.deadline
		return false
	}
	k.slot = slot + time.Second/time.Duration(k.pace.Checkpoints)
	if slot <= now+burst {
		return true
	}
	t.slotted, t.at = true, slot
	return false
}

// write appends the remaining TTL of a lease. It is rounded up to seconds, so that no leader
// ends the lease too early. The logged TTL is then too high by the difference, and the next
// checkpoint comes earlier.
func (t *tenure) write(to []Lease, now time.Duration) []Lease {
	left := max(1, int64(after(t.owed()-now, time.Second-1)/time.Second)) // 0 would mean the full TTL
	t.logged = seconds(left)
	t.at = t.next()
	return append(to, Lease{ID: t.id, TTL: int64(t.ttl / time.Second), Remaining: left})
}

// markShort makes renewals of a lease wait for a checkpoint that is proposed from now on.
func (k *Keeper) markShort(t *tenure) {
	k.marks++
	t.short, t.mark = true, k.marks
}

// endRevocation removes a lease from the pending revocations, if it is among them.
func (k *Keeper) endRevocation(t *tenure) {
	if t.revoking {
		k.revoking--
		k.deleting -= int(t.keys)
		t.revoking = false
	}
}

// Retry is called when the revocation of a lease has failed.
func (k *Keeper) Retry(id int64, now time.Duration) {
	t, known := k.held[id]
	if !known || !t.revoking {
		return
	}
	k.endRevocation(t)
	t.at = now + retryRevoke
	heap.Fix(&k.queue, t.place)
}
