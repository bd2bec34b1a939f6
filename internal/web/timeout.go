package web

import (
	"context"
	"net/http"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/internal/rpc"
)

var errTimedOut = status.Error(codes.DeadlineExceeded, context.DeadlineExceeded.Error())

// withTimeout returns the context of a request with the deadline of its header Grpc-Timeout. A timeout of zero means none.
// The time counts from the arrival of the request. If it is over already, withTimeout returns errTimedOut.
func withTimeout(r *http.Request) (context.Context, context.CancelFunc, error) {
	text := r.Header.Get("Grpc-Timeout")
	if text == "" {
		return r.Context(), func() {}, nil
	}
	timeout, err := rpc.ParseTimeout(text)
	if err != nil {
		return nil, nil, status.Errorf(codes.InvalidArgument, "invalid grpc-timeout: %s", text)
	}
	if timeout == 0 {
		return r.Context(), func() {}, nil
	}
	left := timeout - rpc.Waited(r)
	if left <= 0 {
		return nil, nil, errTimedOut
	}
	ctx, cancel := context.WithTimeout(r.Context(), left)
	return ctx, cancel, nil
}

// sendInTime is like body.only, but returns errTimedOut if the deadline of ctx passes before the body has arrived.
func sendInTime(ctx context.Context, w http.ResponseWriter, call *rpc.LocalCall, body *requests) error {
	deadline, limited := ctx.Deadline()
	if !limited {
		return body.only(ctx, call)
	}
	interrupted := make(chan struct{})
	timer := time.AfterFunc(time.Until(deadline), func() {
		defer close(interrupted)
		http.NewResponseController(w).SetReadDeadline(time.Unix(1, 0))
	})
	err := body.only(ctx, call)
	if timer.Stop() {
		return err
	}
	<-interrupted
	// HTTP/1.1 cannot use the connection again: the rest of the body would be taken for the next request.
	w.Header().Set("Connection", "close")
	http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyLinger))
	return errTimedOut
}
