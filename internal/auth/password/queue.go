package password

// queue holds the waiting calls. A flood of logins comes from few addresses, or it is for few
// users. So addresses and users take turns: the next call has the oldest waiter.turn.
//
// That order alone could starve a call: one backlog uses the turns of its address, and another one
// those of its user. So the oldest such call (see waiter.overtaken) is skipped maxSkips times at most.
//
// The queue is searched from end to end. That takes microseconds, and a hash takes milliseconds.
type queue struct {
	waiters   []*waiter // the oldest first
	addresses map[string]*group
	users     map[string]*group
	pairs     map[[2]string]*group // users at an address
	clock     int                  // counts turns and new groups
}

// group counts the calls with the same address, user, or both. It is deleted with its last call.
type group struct {
	waiting int
	turn    int // queue.clock when the group had its last turn, or was created

	// Only the groups of addresses use these fields.
	running int  // calls that compute
	refused bool // the last comparison has failed, or was cancelled
}

// waiter is a call that waits.
type waiter struct {
	from, user          string
	address, name, pair *group
	suspect             bool       // the address was refused when the call left the queue
	skips               int        // pops that skipped the call while it was the oldest overtaken one
	admitted            chan error // buffered; receives one value, nil if the call may compute
}

func (q *queue) len() int { return len(q.waiters) }

// lenOf returns how many calls from an address wait.
func (q *queue) lenOf(from string) int { return waiting(q.addresses, from) }

func waiting[K comparable](groups map[K]*group, key K) int {
	if g := groups[key]; g != nil {
		return g.waiting
	}
	return 0
}

// push adds a call. A new address or user takes its turn after those that already wait.
func (q *queue) push(user, from string) *waiter {
	if q.addresses == nil {
		q.addresses, q.users, q.pairs = map[string]*group{}, map[string]*group{}, map[[2]string]*group{}
	}
	q.clock++
	w := &waiter{
		from: from, user: user, admitted: make(chan error, 1),
		address: join(q.addresses, from, q.clock), name: join(q.users, user, q.clock), pair: join(q.pairs, [2]string{from, user}, q.clock),
	}
	q.waiters = append(q.waiters, w)
	return w
}

// join adds a call to a group, and creates the group if needed.
func join[K comparable](groups map[K]*group, key K, clock int) *group {
	g := groups[key]
	if g == nil {
		g = &group{turn: clock}
		groups[key] = g
	}
	g.waiting++
	return g
}

// end is called when a call that pop has returned stops computing.
func (q *queue) end(w *waiter) {
	if w.address.running--; w.address.running+w.address.waiting == 0 {
		delete(q.addresses, w.from)
	}
}

// maxSkips leaves three of four turns to the order of addresses and users.
const maxSkips = 3

// pop removes and returns the next call, or nil if there is none. If suspects is false, it skips the calls
// from refused addresses.
func (q *queue) pop(suspects bool) (next *waiter) {
	var oldest *waiter // of the overtaken calls
	for _, w := range q.waiters {
		if !suspects && w.address.refused {
			continue
		}
		if next == nil || w.before(next) {
			next = w
		}
		if w.overtaken() && (oldest == nil || w.pair.turn < oldest.pair.turn) {
			oldest = w
		}
	}
	if oldest != nil {
		if oldest.skips++; oldest.skips > maxSkips {
			next = oldest
		}
	}
	if next == nil {
		return nil
	}
	next.suspect = next.address.refused
	next.address.running++
	q.clock++
	next.address.turn, next.name.turn, next.pair.turn = q.clock, q.clock, q.clock
	q.remove(next)
	return next
}

// before reports whether w has its turn before other.
func (w *waiter) before(other *waiter) bool {
	return w.turn() < other.turn() || w.turn() == other.turn() && w.pair.turn < other.pair.turn
}

// turn returns the queue.clock of the last turn of the call's address or user, whichever is later.
func (w *waiter) turn() int { return max(w.address.turn, w.name.turn) }

// overtaken reports whether both the address and the user of the call have had a turn since its pair
// had one. A flood from one address, or for one user, does not overtake its own calls.
func (w *waiter) overtaken() bool { return min(w.address.turn, w.name.turn) > w.pair.turn }

// remove removes a call and reports whether it was there.
func (q *queue) remove(w *waiter) bool {
	for i := range q.waiters {
		if q.waiters[i] != w {
			continue
		}
		q.waiters = append(q.waiters[:i], q.waiters[i+1:]...)
		leave(q.addresses, w.from)
		leave(q.users, w.user)
		leave(q.pairs, [2]string{w.from, w.user})
		return true
	}
	return false
}

func leave[K comparable](groups map[K]*group, key K) {
	g := groups[key]
	if g.waiting--; g.waiting+g.running == 0 {
		delete(groups, key)
	}
}

// displaced returns the call that must leave so that a new one can enter, or nil if the new one is
// refused. The parameter full is true if the whole queue is full, not only the share of the
// address. The first rule that matches selects the call:
//
//   - if full, one from an address with more calls than the new one's;
//   - one from the same address, for a user with more calls from there;
//   - if full, one for a user with more calls, if its address has at least as many as the new one's.
//
// The new call is counted with its own address and user.
func (q *queue) displaced(user, from string, full bool) *waiter {
	address, name, pair := q.lenOf(from)+1, waiting(q.users, user)+1, waiting(q.pairs, [2]string{from, user})+1
	if full {
		if out := q.busiest(address, func(w *waiter) (int, int) { return w.address.waiting, w.pair.waiting }); out != nil {
			return out
		}
	}
	out := q.busiest(pair, func(w *waiter) (int, int) {
		if w.from != from {
			return 0, 0
		}
		return w.pair.waiting, 0
	})
	if out != nil || !full {
		return out
	}
	return q.busiest(name, func(w *waiter) (int, int) {
		if w.address.waiting < address {
			return 0, 0
		}
		return w.name.waiting, w.pair.waiting
	})
}

// busiest returns the call for which numbers returns the greatest pair; the newest call wins a
// tie. It returns nil if no pair has a first number greater than least.
func (q *queue) busiest(least int, numbers func(*waiter) (int, int)) *waiter {
	var most *waiter
	first, second := least+1, 0
	for _, w := range q.waiters {
		if a, b := numbers(w); a > first || a == first && b >= second {
			most, first, second = w, a, b
		}
	}
	return most
}
