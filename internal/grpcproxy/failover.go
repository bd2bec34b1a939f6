package grpcproxy

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
)

const (
	// checkAfter is how long a call may be unanswered before its member is checked. It is also the pause between checks.
	checkAfter = 500 * time.Millisecond
	// checkTimeout is how long a member may take to answer a check.
	checkTimeout = 500 * time.Millisecond

	healthPath = "/grpc.health.v1.Health/Check"
)

// invoker makes a unary call at a member.
type invoker func(ctx context.Context, path string, request raw) (raw, error)

// invokeOnce is the invoker for calls that must not be repeated.
func (p *Proxy) invokeOnce(ctx context.Context, path string, request raw) (answer raw, err error) {
	err = p.conn.Invoke(ctx, path, request, &answer)
	return answer, err
}

// invokeWithFailover is an invoker that repeats the call at another member if its member fails a check. A timeout would
// also repeat logins that wait for the hash of their password, and so add to the load. The call waits without checks at
// the last member that has not failed one, or after two tries for each endpoint. A login is also repeated if its member
// makes no tokens.
func (p *Proxy) invokeWithFailover(ctx context.Context, path string, request raw) (raw, error) {
	var checking sync.WaitGroup
	defer checking.Wait()
	var avoided []string
	for try := 1; ; try++ {
		attempt, cancel := context.WithCancelCause(ctx)
		up, member, err := p.openPreferring(attempt, unary, path, func(m string) bool { return !slices.Contains(avoided, m) })
		if err != nil {
			cancel(nil)
			return nil, err
		}
		endpoints, known := len(p.endpoints()), slices.Contains(avoided, member)
		if try <= 2*endpoints && (known || len(avoided) < endpoints-1) {
			checking.Go(func() { p.routineCheck(attempt, member, cancel) })
		}
		answer, err := exchange(up, request)
		cancel(nil)
		switch {
		case err != nil && errors.Is(context.Cause(attempt), errHangs):
			if !known {
				avoided = append(avoided, member)
			}
		case isVerifyOnly(err) && !known && len(avoided) < endpoints-1:
			avoided = append(avoided, member)
		case try == 1 && isConnectionError(err):
			// The call may have crossed a GOAWAY. gRPC does not repeat it, because openPreferring has asked for its peer.
		default:
			return answer, err
		}
	}
}

// isVerifyOnly reports whether err is the answer to a login at a member without a private key.
func isVerifyOnly(err error) bool { return status.Convert(err).Message() == errs.VerifyOnly.Error() }

// isConnectionError reports whether err has the code Unavailable and is no answer of a member.
func isConnectionError(err error) bool {
	s := status.Convert(err)
	_, answered := errs.Find(s.Code(), s.Message())
	return s.Code() == codes.Unavailable && !answered
}

// unary describes a call with one request and one answer.
var unary = &grpc.StreamDesc{}

// exchange sends the request of a unary call, and returns the answer.
func exchange(up grpc.ClientStream, request raw) (answer raw, err error) {
	if err = up.SendMsg(request); err == nil || errors.Is(err, io.EOF) {
		err = up.RecvMsg(&answer)
	}
	return answer, err
}

// routineCheck checks a member until ctx ends. If the member is silent, it calls end with errHangs. All calls that wait
// at a member share its checks.
func (p *Proxy) routineCheck(ctx context.Context, member string, end context.CancelCauseFunc) {
	for {
		select {
		case <-time.After(checkAfter):
		case <-ctx.Done():
			return
		}
		isSilent, _ := p.checks.LoadOrStore(member, sync.OnceValue(func() bool {
			defer time.AfterFunc(checkAfter, func() { p.checks.Delete(member) })
			return p.isSilent(member)
		}))
		if isSilent.(func() bool)() && ctx.Err() == nil {
			end(errHangs)
			return
		}
	}
}

// isSilent reports whether a health check of a member times out. It returns false if the balancer picks only other members.
func (p *Proxy) isSilent(member string) bool {
	ctx, cancel := context.WithTimeout(anonymous(p.ctx), checkTimeout)
	defer cancel()
	up, at, err := p.openPreferring(ctx, unary, healthPath, func(m string) bool { return m == member })
	if err != nil || at != member {
		return false
	}
	_, err = exchange(up, nil)
	return status.Code(err) == codes.DeadlineExceeded
}
