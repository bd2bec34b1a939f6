package grpcproxy

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
)

const (
	// createPatience is how long a member may take to create a watch before another member is tried. renewPatience is the
	// same limit for a lease renewal.
	createPatience, renewPatience = 2 * time.Second, time.Second
	// mostPatience caps both limits, which grow when members are slow.
	mostPatience = 16 * time.Second
	// busyPatience is how long events can postpone the timeout for one answer.
	busyPatience = time.Minute
	// holdTime is how long answerLimit.hold lasts.
	holdTime = time.Minute
)

// answerLimit is an adaptive timeout for answers on a stream to a member. After a timeout, the next stream goes to
// another member with twice the limit, so that slow members do not cause endless failovers. Each answer sets the limit
// to twice its latency, between least and mostPatience.
type answerLimit struct {
	least, limit time.Duration
	since        time.Time      // when the wait for the next answer has begun
	timer        *time.Timer    // of the present stream; nil before the first one
	member       string         // the address of the present stream's member
	heard        bool           // that member has answered
	avoided      string         // the address of the last member that timed out or had no leader
	turn         *atomic.Uint64 // the turn of the present stream; see turnKey
	held         time.Duration  // the lowest timeout until heldUntil
	heldUntil    time.Time
	skipped      int                // streams in a row that check has ended
	endCheck     context.CancelFunc // ends the checks of the present stream; may be nil
}

func newAnswerLimit(least time.Duration) answerLimit {
	return answerLimit{least: least, limit: least, turn: new(atomic.Uint64)}
}

// open opens a stream to the member after that of the previous stream, so repeated failures reach all members. It tries
// to avoid the last member that timed out or had no leader.
func (l *answerLimit) open(ctx context.Context, p *Proxy, path string, options ...grpc.CallOption) (up grpc.ClientStream, err error) {
	l.heard = false
	ctx = context.WithValue(ctx, turnKey{}, l.turn)
	up, l.member, err = p.openPreferring(ctx, bidi, path, func(m string) bool { return m != l.avoided }, options...)
	return up, err
}

// openPreferring opens a stream, and returns it with the address of its member. If a preferred member is connected and not
// silent, the stream goes to one.
func (p *Proxy) openPreferring(ctx context.Context, desc *grpc.StreamDesc, path string, preferred func(member string) bool, options ...grpc.CallOption) (grpc.ClientStream, string, error) {
	c := &choice{preferred: preferred}
	up, err := p.conn.NewStream(withChoice(ctx, c), desc, path, options...)
	if err != nil {
		return nil, "", err
	}
	up.Context() // from here on, gRPC does not move the stream to another member
	return up, c.picked, nil
}

// begin returns the timer for a new stream, not yet running. After each call of wait, the timer calls end unless an
// answer arrives within the limit. The caller stops the timer when the stream ends.
func (l *answerLimit) begin(end func()) *time.Timer {
	l.timer = time.AfterFunc(l.limit, end)
	l.timer.Stop()
	return l.timer
}

// check calls end with errHangs if the member of a new stream fails a health check before its first answer. The caller must
// then call skip. It does nothing unless the limit is raised: without a quorum all members exceed the limit, and afterwards a member
// that hangs must not take that long. The last of all members is not checked, because the links may be slow.
func (l *answerLimit) check(ctx context.Context, p *Proxy, end context.CancelCauseFunc) {
	if l.limit == l.least || l.skipped >= len(p.endpoints())-1 {
		return
	}
	ctx, l.endCheck = context.WithCancel(ctx)
	member := l.member
	p.tasks.Go(func() { p.silence.routineCheck(ctx, member, end) })
}

// skip must be called when check has ended a stream.
func (l *answerLimit) skip() { l.avoided, l.skipped = l.member, l.skipped+1 }

// wait starts the timer for the next answer.
func (l *answerLimit) wait() {
	if l.timer != nil {
		l.since = time.Now()
		l.timer.Reset(l.timeout())
	}
}

// timeout returns the limit, or the held one if that is higher.
func (l *answerLimit) timeout() time.Duration {
	if time.Now().Before(l.heldUntil) {
		return max(l.limit, l.held)
	}
	return l.limit
}

// postpone restarts the running timer. It is called for events, because the answer may be queued behind them.
func (l *answerLimit) postpone() {
	if time.Since(l.since) < busyPatience {
		l.timer.Reset(l.timeout())
	}
}

// hold keeps quick answers from lowering the timeout for holdTime. On a slow link, one large response can take longer
// than the timeout. The first answers of the next stream are quick, and then the same response is sent again.
func (l *answerLimit) hold() { l.held, l.heldUntil = l.limit, time.Now().Add(holdTime) }

// answered must be called for each answer. If more is set, it restarts the timer for the next answer.
func (l *answerLimit) answered(more bool) {
	l.heard, l.skipped = true, 0
	if l.endCheck != nil {
		l.endCheck()
	}
	l.limit = min(max(l.least, 2*time.Since(l.since)), mostPatience)
	l.timer.Stop()
	if more {
		l.wait()
	}
}

// exceeded must be called when a stream has ended because of the limit.
func (l *answerLimit) exceeded() {
	l.limit, l.avoided, l.skipped = min(2*l.timeout(), mostPatience), l.member, 0
}

// avoid must be called when the member has refused the stream. It makes open prefer another member.
func (l *answerLimit) avoid() { l.avoided, l.skipped = l.member, 0 }
