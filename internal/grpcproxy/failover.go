package grpcproxy

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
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
	ctx = withOwnTurn(ctx)
	for try := 1; ; try++ {
		attempt, cancel := context.WithCancelCause(ctx)
		up, member, err := p.openPreferring(attempt, unary, path, func(m string) bool { return !slices.Contains(avoided, m) })
		if err != nil {
			cancel(nil)
			return nil, err
		}
		endpoints, known := len(p.endpoints()), slices.Contains(avoided, member)
		if try <= 2*endpoints && (known || len(avoided) < endpoints-1) {
			checking.Go(func() { p.silence.routineCheck(attempt, member, cancel) })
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
			// The call may have crossed a GOAWAY. gRPC does not repeat it, because openPreferring has bound it to its member.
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
