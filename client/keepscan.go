package client

import "time"

// The functions of this file find the leases that need a request or have expired. A scan visits all leases, so the next one is planned
// for the time at which a lease needs it.

const (
	// longestLook and shortestLook bound the time between two scans.
	longestLook  = 500 * time.Millisecond
	shortestLook = 20 * time.Millisecond
	// firstLook bounds the time from a new lease to the next scan. Its TTL may be as short as a second.
	firstLook = time.Second / 3
	// A scan also renews the leases that are due within 1/earlyFraction of their TTL. Many leases would otherwise need
	// a scan after each shortestLook.
	earlyFraction = 30
)

// due scans for the leases that need a request now, and returns them with the time of the next scan. It marks those leases as
// pending, so the caller must send their requests. A pending lease is not due, because a stream loses no message.
func (k *keeper) due(now time.Time) (ids []LeaseID, scan time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	wait := longestLook
	if len(k.mu.added) > 0 {
		wait = firstLook
	}
	for id, one := range k.mu.kept {
		if one.asked.IsZero() && one.next.Sub(now) <= min(one.ttl/earlyFraction, longestLook) {
			ids = append(ids, id)
			one.asked = now
		}
		wait = min(wait, k.untilScanLocked(one, now))
	}
	k.mu.added = nil
	return ids, now.Add(max(wait, shortestLook))
}

// dueAdded is like due, but visits only the added leases. planned is the time of the next scan without them. left is the number of all leases.
func (k *keeper) dueAdded(now, planned time.Time) (ids []LeaseID, scan time.Time, left int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	wait := planned.Sub(now)
	for _, id := range k.mu.added {
		one := k.mu.kept[id]
		if one == nil {
			continue
		}
		if one.asked.IsZero() && !now.After(one.deadline) {
			ids = append(ids, id)
			one.asked = now
		}
		wait = min(wait, firstLook, max(k.untilScanLocked(one, now), shortestLook))
	}
	k.mu.added = nil
	return ids, now.Add(wait), len(k.mu.kept)
}

// untilScanLocked returns the time until a lease needs the next scan.
func (k *keeper) untilScanLocked(one *kept, now time.Time) time.Duration {
	left := one.deadline.Sub(now)
	if one.asked.IsZero() {
		return min(one.next.Sub(now), left+time.Millisecond)
	}
	// The answer may make the next request due soon, so scans get more frequent towards the deadline.
	return min(k.patientLocked(one).Sub(now)+time.Millisecond, left/8)
}

// setDeadlineLocked sets the time at which a lease counts as expired.
func (k *keeper) setDeadlineLocked(one *kept, deadline time.Time) {
	if one.deadline = deadline; deadline.Before(k.mu.earliest) {
		k.mu.earliest = deadline
	}
}

// dropLateIfDue is like dropLate, but does not scan before the earliest deadline.
func (k *keeper) dropLateIfDue(now time.Time) {
	k.mu.Lock()
	due := now.After(k.mu.earliest)
	k.mu.Unlock()
	if due {
		k.dropLate(now)
	}
}

// dropLate removes leases that have expired without an answer, and returns how many are left. The result silent
// means that another member should be tried. It is set if a lease has a pending request and the stream has delivered
// nothing for too long; see patientLocked.
func (k *keeper) dropLate(now time.Time) (left int, silent bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.earliest = now.Add(longestLook)
	for id, one := range k.mu.kept {
		if now.After(one.deadline) {
			k.endLocked(id)
			continue
		}
		if one.deadline.Before(k.mu.earliest) {
			k.mu.earliest = one.deadline
		}
		silent = silent || !one.asked.IsZero() && now.After(k.patientLocked(one))
	}
	return len(k.mu.kept), silent
}

// patientLocked returns the time at which the stream counts as silent, for a lease with a pending request.
// The wait starts at the request or at the last answer, whichever is later. It is the longest of: half the
// time that the lease had left at the request, three times the estimated answer time (at most half the TTL),
// and leastPatience.
func (k *keeper) patientLocked(one *kept) time.Time {
	since := one.asked
	if k.mu.heard.After(since) {
		since = k.mu.heard
	}
	slow := 3 * k.mu.takes
	if one.ttl > 0 {
		slow = min(slow, one.ttl/2) // slower answers cannot keep the lease alive, and the estimate may be from another member
	}
	return since.Add(max(one.deadline.Sub(one.asked)/2, slow, leastPatience))
}
