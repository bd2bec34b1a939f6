package client

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
)

// answered wraps an errs.Error that a member has returned. errors.Is matches the wrapped error, and
// status.Convert returns its code and text.
type answered struct{ row *errs.Error }

func (a *answered) Error() string              { return a.row.Error() }
func (a *answered) Unwrap() error              { return a.row }
func (a *answered) GRPCStatus() *status.Status { return status.New(a.row.Code(), a.row.Error()) }

// ended is the error of a call that stopped because its context ended. It includes the text of the
// call's last error, if there was one.
type ended struct {
	why  error // context.Canceled or context.DeadlineExceeded
	last string
}

func (e *ended) Error() string {
	if e.last == "" || e.last == e.why.Error() {
		return e.why.Error()
	}
	return e.why.Error() + ": " + e.last
}

func (e *ended) Unwrap() error { return e.why }

// closing is gRPC's text for a connection that this process has closed.
const closing = "grpc: the client connection is closing"

// translate converts a gRPC error to an error of package errs, a context error, or ErrClosed. It returns any other
// status unchanged.
func translate(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	s := status.Convert(err)
	if row, ok := errs.Find(s.Code(), s.Message()); ok {
		return &answered{row}
	}
	switch s.Code() {
	case codes.Unknown:
		if row, ok := errs.FindText(s.Message()); ok {
			return &answered{row}
		}
	case codes.DeadlineExceeded:
		return &ended{context.DeadlineExceeded, s.Message()}
	case codes.Canceled:
		if s.Message() == closing {
			return ErrClosed
		}
		if ctx.Err() != nil {
			return &ended{ctx.Err(), s.Message()}
		}
	}
	return err
}
