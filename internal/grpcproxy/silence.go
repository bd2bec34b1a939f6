package grpcproxy

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// checkAfter is how long a call may be unanswered before its member is checked. It is also the pause between checks.
	checkAfter = 500 * time.Millisecond
	// checkTimeout is how long a member may take to answer a check. The rounds allow a slow member more; routineCheck does not.
	checkTimeout = 500 * time.Millisecond

	healthPath = "/grpc.health.v1.Health/Check"
)

// silence finds the members that are connected but do not answer, so that the picker can avoid them. A member is silent while its
// answer to a health check is overdue. Members are named by the addresses of their endpoints. It is safe for concurrent use.
type silence struct {
	conn   *grpc.ClientConn // must be set before the first call
	ctx    context.Context  // ends with close
	cancel context.CancelFunc
	tasks  sync.WaitGroup
	checks sync.Map // the recent result of timesOut for each member, as a func() bool; see routineCheck

	mu struct {
		sync.Mutex
		suspects map[string]*suspect
	}
}

// suspect is a member that is silent or slow, or has recent calls. silence.mu guards it.
type suspect struct {
	unanswered *atomic.Int64 // among the calls since the last round; nil if there were none
	silentFrom time.Time     // when the answer to a check is overdue; zero if none is expected
	slowLimit  time.Duration // replaces checkTimeout until slowUntil
	slowUntil  time.Time
}

// limit returns how long the member may take to answer a check.
func (m *suspect) limit(now time.Time) time.Duration {
	if now.Before(m.slowUntil) {
		return m.slowLimit
	}
	return checkTimeout
}

// beginRound reports whether the member must be checked now.
func (m *suspect) beginRound(now time.Time) (due bool) {
	if m.silentFrom.IsZero() && m.unanswered != nil && m.unanswered.Load() > 0 {
		m.silentFrom = now.Add(m.limit(now))
	}
	m.unanswered = nil
	return !m.silentFrom.IsZero()
}

// answered is called when a check has ended without a timeout. A slow answer raises the limit for holdTime.
func (m *suspect) answered(began time.Time) {
	now := time.Now()
	if twice := 2 * now.Sub(began); twice > checkTimeout {
		m.slowLimit, m.slowUntil = max(m.limit(now), min(twice, patience)), now.Add(holdTime)
	}
	m.silentFrom = time.Time{}
}

func (m *suspect) isSilent() bool { return !m.silentFrom.IsZero() && time.Now().After(m.silentFrom) }

func (m *suspect) isSuspected() bool {
	return m.unanswered != nil || !m.silentFrom.IsZero() || time.Now().Before(m.slowUntil)
}

func newSilence() *silence {
	s := &silence{}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.mu.suspects = map[string]*suspect{}
	return s
}

// close ends all checks, and waits for the goroutines of the suspects.
func (s *silence) close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.tasks.Wait()
}

// isSilent reports whether a member is known to be silent. It does not block.
func (s *silence) isSilent(member string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.mu.suspects[member]
	return m != nil && m.isSilent()
}

// anySilent reports whether isSilent is true for a member.
func (s *silence) anySilent() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(slices.Collect(maps.Values(s.mu.suspects)), (*suspect).isSilent)
}

// expect is called for each call to a member. Unless the returned function is called before the next round, the member is checked.
func (s *silence) expect(member string) (answered func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.mu.suspects[member]
	if m == nil {
		m = &suspect{}
		if s.ctx.Err() == nil {
			s.mu.suspects[member] = m
			s.tasks.Go(func() { s.routineRounds(member, m) })
		}
	}
	if m.unanswered == nil {
		m.unanswered = new(atomic.Int64)
	}
	count := m.unanswered
	count.Add(1)
	return func() { count.Add(-1) }
}

// routineRounds runs a round after each checkAfter. A round checks a member that is silent or has left a call unanswered. The rounds
// end when the member is no suspect any more.
func (s *silence) routineRounds(member string, m *suspect) {
	for suspected := true; suspected; {
		sleep(s.ctx, checkAfter)
		began := time.Now()
		s.mu.Lock()
		due := m.beginRound(began)
		s.mu.Unlock()
		answered := due && !s.timesOut(member, patience)
		s.mu.Lock()
		if answered {
			m.answered(began)
		}
		if suspected = s.ctx.Err() == nil && m.isSuspected(); !suspected {
			delete(s.mu.suspects, member)
		}
		s.mu.Unlock()
	}
}

// routineCheck checks a member until ctx ends. If the member is silent, it calls end with errHangs. All calls that wait
// at a member share its checks.
func (s *silence) routineCheck(ctx context.Context, member string, end context.CancelCauseFunc) {
	for sleep(ctx, checkAfter); ctx.Err() == nil; sleep(ctx, checkAfter) {
		timesOut, _ := s.checks.LoadOrStore(member, sync.OnceValue(func() bool {
			defer time.AfterFunc(checkAfter, func() { s.checks.Delete(member) })
			return s.timesOut(member, checkTimeout)
		}))
		if timesOut.(func() bool)() && ctx.Err() == nil {
			end(errHangs)
			return
		}
	}
}

// timesOut reports whether a health check of a member times out. It returns false if only other members are connected.
func (s *silence) timesOut(member string, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(withChoice(anonymous(s.ctx), &choice{only: member}), timeout)
	defer cancel()
	return status.Code(s.conn.Invoke(ctx, healthPath, raw(nil), new(raw))) == codes.DeadlineExceeded
}
