package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"etcd.alt/api/errs"
)

const (
	// firstTTL is the assumed TTL of a lease before the first answer, unless WithGranted supplies the real one.
	firstTTL = 5 * time.Second
	// keepAliveBuffer is the capacity of the channel that KeepAlive returns.
	keepAliveBuffer = 16
	// leastPatience is the shortest time after which another member is tried.
	leastPatience = 200 * time.Millisecond
)

// errSilent ends a stream if its member accepts requests but does not answer, because it hangs
// or is cut off.
var errSilent = errors.New("client: the member does not answer keep-alives")

// keeper keeps leases alive over one stream, and opens a new stream when that breaks. Its
// goroutine runs while there are leases.
type keeper struct {
	mu struct {
		sync.Mutex
		kept     map[LeaseID]*kept
		added    []LeaseID       // leases that may need a request before the next scan: new ones, and those with a slow answer
		stale    map[LeaseID]int // pending requests of the stream for leases that were dropped since
		former   *keepStream     // a silent stream that may still answer; nil for none
		running  bool
		closed   bool
		earliest time.Time     // no lease has an earlier deadline
		heard    time.Time     // when the last answer came
		takes    time.Duration // an upper estimate of the time that an answer takes
	}
	look chan struct{} // wakes routineKeep when added has grown, or a lease was removed
	// asked has the member that answered last, and the members that were tried since. The next stream
	// prefers a member outside this set.
	asked members
}

// kept is a lease that is kept alive.
type kept struct {
	listeners map[chan *LeaseKeepAliveResponse]func() bool // each caller's channel, with the stop function of its context.AfterFunc
	next      time.Time                                    // when the next request is due
	asked     time.Time                                    // when the request was sent; zero after its answer
	deadline  time.Time                                    // the lease counts as expired if it is not renewed by this time
	ttl       time.Duration                                // the TTL in the last answer; zero before the first
}

// lifeOf converts a TTL in seconds to a Duration, capped to avoid overflow.
func lifeOf(seconds int64) time.Duration { return time.Duration(min(seconds, 1<<33)) * time.Second }

// keep starts to keep a lease alive. If no answer arrives by deadline, the lease counts as expired. deadline is
// ignored if the lease is already being kept alive.
func (k *keeper) keep(ctx context.Context, c *Client, id LeaseID, deadline time.Time) (<-chan *LeaseKeepAliveResponse, error) {
	out := make(chan *LeaseKeepAliveResponse, keepAliveBuffer)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.closed {
		return nil, ErrKeepAliveHalted
	}
	if k.mu.kept == nil {
		k.mu.kept, k.mu.stale, k.look = map[LeaseID]*kept{}, map[LeaseID]int{}, make(chan struct{}, 1)
	}
	one := k.mu.kept[id]
	if one == nil {
		one = &kept{listeners: map[chan *LeaseKeepAliveResponse]func() bool{}}
		k.setDeadlineLocked(one, deadline)
		k.mu.kept[id] = one
		k.mu.added = append(k.mu.added, id)
	}
	one.listeners[out] = context.AfterFunc(ctx, func() { k.leave(id, out) })
	if !k.mu.running {
		k.mu.running = true
		c.tasks.Go(func() { k.routineKeep(c) })
	}
	k.wake()
	return out, nil
}

func (k *keeper) wake() {
	select {
	case k.look <- struct{}{}:
	default:
	}
}

// leave closes and removes a caller's channel when the caller's context has ended. It drops the lease if no other
// caller is left.
func (k *keeper) leave(id LeaseID, out chan *LeaseKeepAliveResponse) {
	k.mu.Lock()
	defer k.mu.Unlock()
	one := k.mu.kept[id]
	if one == nil || one.listeners[out] == nil {
		return
	}
	delete(one.listeners, out)
	close(out)
	if len(one.listeners) == 0 {
		k.endLocked(id)
		k.wake()
	}
}

// endLocked stops keeping a lease alive, and closes the channels of its callers.
func (k *keeper) endLocked(id LeaseID) {
	for out, stop := range k.mu.kept[id].listeners {
		stop()
		close(out)
	}
	if !k.mu.kept[id].asked.IsZero() {
		k.mu.stale[id]++
	}
	if k.mu.former != nil {
		delete(k.mu.former.late, id) // the ID may be granted again, with a shorter TTL
	}
	delete(k.mu.kept, id)
}

// halt stops keeping leases alive. Later calls of keep fail.
func (k *keeper) halt() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.closed = true
	for id := range k.mu.kept {
		k.endLocked(id)
	}
	if k.look != nil {
		k.wake()
	}
}

// loginPause is the time between two logins for the leases, after maxLogins have not helped. The user may have been deleted
// in order to be added again.
const loginPause = 3 * time.Second

// routineKeep keeps leases alive until there are none.
func (k *keeper) routineKeep(c *Client) {
	var routines sync.WaitGroup
	defer routines.Wait()
	ctx, pause, logins := withOwnTurn(context.Background()), firstPause, 0
	var loggedIn time.Time // the end of the last attempt
	for !k.over() {
		token := c.auth.current()
		some, err := k.follow(ctx, c, token, &routines)
		if some {
			pause, logins = firstPause, 0
		}
		switch {
		case err == nil:
			continue
		case errors.Is(err, ErrClosed):
			k.halt()
			continue
		case needsLogin(token, err) && c.auth.renewable() && (logins < maxLogins || time.Since(loggedIn) >= loginPause):
			k.meanwhile(func() {
				ctx, cancel := context.WithTimeout(context.Background(), c.config.DialTimeout)
				defer cancel()
				err = c.logIn(ctx, token)
			})
			loggedIn = time.Now()
			if err == nil || errors.Is(err, errs.AuthFailed) { // other failures need no hash of the password
				logins++
			}
			if err == nil {
				continue
			}
			k.meanwhile(func() {
				c.logger.Warn("failed to log in; leases are not renewed", zap.String("user", c.auth.user), zap.Error(err))
			})
		case errors.Is(err, errs.PermissionDenied):
			k.meanwhile(func() { k.expel(c) })
		}
		k.meanwhile(func() {
			c.logger.Debug("restarting keep-alive stream", zap.Error(err), zap.Duration("pause", pause))
			timer := time.NewTimer(pause)
			defer timer.Stop()
			select {
			case <-timer.C:
			case <-k.look: // a lease was added or removed
			}
		})
		pause = min(2*pause, lastPause)
	}
}

// maxProbes is how many renewals of expel are in flight at once.
const maxProbes = 64

// expel drops the leases that the user may not renew, because one such lease fails the shared stream. To find them,
// it renews each lease with an unanswered request on a stream of its own. The other leases are not renewed meanwhile.
func (k *keeper) expel(c *Client) {
	ctx, cancel := context.WithTimeout(context.Background(), c.config.DialTimeout)
	defer cancel()
	k.mu.Lock()
	ids := slices.DeleteFunc(slices.Collect(maps.Keys(k.mu.kept)), func(id LeaseID) bool { return k.mu.kept[id].asked.IsZero() })
	k.mu.Unlock()
	for some := range slices.Chunk(ids, maxProbes) {
		var probes sync.WaitGroup
		for _, id := range some {
			probes.Go(func() {
				if !k.probe(ctx, c, id) {
					cancel()
				}
			})
		}
		if probes.Wait(); ctx.Err() != nil {
			return
		}
	}
}

// probe renews a lease on a stream of its own, and drops it if the member refuses. It returns false after any other error.
func (k *keeper) probe(ctx context.Context, c *Client, id LeaseID) bool {
	asked := time.Now()
	res, err := c.KeepAliveOnce(ctx, id)
	if err != nil && !errors.Is(err, errs.PermissionDenied) && !errors.Is(err, errs.LeaseNotFound) {
		return false
	}
	k.mu.Lock()
	one := k.mu.kept[id]
	switch {
	case one == nil:
	case err != nil:
		k.endLocked(id)
	default:
		k.setDeadlineLocked(one, asked.Add(lifeOf(res.TTL)))
	}
	k.mu.Unlock()
	if one != nil && err != nil {
		c.logger.Warn("stopped keeping lease alive", zap.String("lease", fmt.Sprintf("%016x", id)), zap.Error(err))
	}
	return true
}

// meanwhile calls the function do and waits for it to return. During the wait it keeps dropping expired leases.
// Log lines need it, too: their output may block, and the holder of a lock must still learn of its end.
func (k *keeper) meanwhile(do func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		do()
	}()
	look := time.NewTicker(shortestLook)
	defer look.Stop()
	for {
		select {
		case <-look.C:
			k.dropLateIfDue(time.Now())
		case <-done:
			k.dropLateIfDue(time.Now())
			return
		}
	}
}

// over reports whether no lease is left. If so, routineKeep must return; keep starts it again.
func (k *keeper) over() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.mu.kept) > 0 {
		return false
	}
	k.mu.running = false
	k.closeFormerLocked()
	return true
}

// follow keeps leases alive over a new stream until the stream breaks or no lease is left. The result
// some reports whether the stream delivered any answer.
//
// Everything that may block on the stream has a goroutine of its own: opening it, sending and
// receiving. Leases must expire in time, even if all of that blocks.
func (k *keeper) follow(ctx context.Context, c *Client, token string, routines *sync.WaitGroup) (some bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	k.again()
	s := &keepStream{k: k, c: c, due: make(chan []LeaseID), broken: make(chan error, 2), cancel: cancel, routines: routines}
	defer func() { s.retire(errors.Is(err, errSilent)) }()
	routines.Go(func() { s.routineSend(ctx, token) })
	var due []LeaseID
	more, scan := k.due(time.Now())
	for {
		to := s.due
		if due = append(due, more...); len(due) == 0 {
			to = nil
		}
		timer := time.NewTimer(time.Until(scan))
		select {
		case <-timer.C:
		case <-k.look:
		case to <- due:
			due = nil
		case err := <-s.broken:
			timer.Stop()
			return s.answered.Load(), err
		}
		timer.Stop()
		if now := time.Now(); now.Before(scan) { // a scan for each added or removed lease would take quadratic time
			var left int
			if more, scan, left = k.dueAdded(now, scan); left > 0 {
				continue
			}
		}
		switch left, silent := k.dropLate(time.Now()); {
		case left == 0:
			return s.answered.Load(), nil
		case silent:
			return s.answered.Load(), errSilent
		}
		more, scan = k.due(time.Now())
	}
}

// again makes all leases due immediately. It is called for each new stream, because requests on the previous stream
// may have been lost.
func (k *keeper) again() {
	k.mu.Lock()
	defer k.mu.Unlock()
	clear(k.mu.stale)
	for _, one := range k.mu.kept {
		one.next, one.asked = time.Time{}, time.Time{}
	}
}

// answeredLocked processes an answer of the present stream.
func (k *keeper) answeredLocked(res *LeaseKeepAliveResponse, now time.Time) {
	id := LeaseID(res.ID)
	one := k.mu.kept[id]
	k.mu.heard = now
	switch {
	case k.mu.stale[id] > 0: // if the lease is kept alive again, this answer proves nothing about the new request
		if k.mu.stale[id]--; k.mu.stale[id] == 0 {
			delete(k.mu.stale, id)
		}
		return
	case one == nil:
		return
	case res.TTL <= 0:
		one.asked = time.Time{}
		k.endLocked(id)
		k.wake()
		return
	}
	k.renewedLocked(one, res, one.asked, now)
	one.asked = time.Time{}
}

// renewedLocked passes an answer to the callers of its lease. asked is the time of the request, or zero if there was none.
func (k *keeper) renewedLocked(one *kept, res *LeaseKeepAliveResponse, asked, now time.Time) {
	// The member restarted the TTL between the request and the answer, so counting from the request is safe.
	if ttl := lifeOf(res.TTL); !asked.IsZero() {
		one.ttl, one.next = ttl, asked.Add(ttl/3)
		k.setDeadlineLocked(one, asked.Add(ttl))
		k.mu.takes = max(now.Sub(asked), k.mu.takes/2)
		if !one.next.After(now) { // the answer has taken a third of the TTL
			k.mu.added = append(k.mu.added, LeaseID(res.ID))
			k.wake()
		}
	}
	for out := range one.listeners {
		select {
		case out <- res:
		default:
		}
	}
}

// openKeepAlive opens a stream of keep-alives, and adds its member to asked. It prefers a
// member that is not in asked. A member without a leader refuses the stream, because it could
// not renew a lease.
func (c *Client) openKeepAlive(ctx context.Context, token string, asked *members) (grpc.ClientStream, error) {
	ctx = outgoing(WithRequireLeader(ctx), token)
	asked.startOver(c.members.count())
	// The set of connected members may change between two attempts, so allow extra ones.
	for left := 2 * (c.members.count() - 1); ; left-- {
		attempt, cancel := context.WithCancel(ctx)
		stream, err := c.openStream(attempt, methodLeaseKeepAlive)
		if err != nil {
			cancel()
			return nil, translate(ctx, err)
		}
		if asked.add(stream) || left == 0 {
			context.AfterFunc(ctx, cancel)
			return stream, nil
		}
		cancel()
	}
}

// members is a set of members, by the addresses of their connections.
type members struct {
	mu  sync.Mutex
	all map[string]struct{}
}

// add adds the member of a stream and reports whether it is new.
func (m *members) add(stream grpc.ClientStream) bool {
	at, ok := peer.FromContext(stream.Context())
	if !ok {
		return true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	address := at.Addr.String()
	if _, there := m.all[address]; there {
		return false
	}
	if m.all == nil {
		m.all = map[string]struct{}{}
	}
	m.all[address] = struct{}{}
	return true
}

// remove removes the member of a stream.
func (m *members) remove(stream grpc.ClientStream) {
	if at, ok := peer.FromContext(stream.Context()); ok {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.all, at.Addr.String())
	}
}

// keep reduces the set to the member of stream.
func (m *members) keep(stream grpc.ClientStream) {
	m.startOver(0)
	m.add(stream)
}

// startOver empties the set if it has n members or more.
func (m *members) startOver(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.all) >= n {
		clear(m.all)
	}
}
