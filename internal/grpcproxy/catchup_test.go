package grpcproxy

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
)

// slowStream receives a message after a delay, even if it was canceled meanwhile.
type slowStream struct {
	grpc.ClientStream
	delay time.Duration
}

func (s slowStream) RecvMsg(any) error {
	time.Sleep(s.delay)
	return nil
}

func TestReceiveUnlessQuiet_ReturnsNoMessageOfACanceledStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for delay, want := range map[time.Duration]error{quiet - 1: nil, quiet + 1: errCaughtUp} {
			ctx, cancel := context.WithCancelCause(t.Context())
			require.Equal(t, want, receiveUnlessQuiet(slowStream{delay: delay}, new(raw), cancel))
			time.Sleep(quiet)
			require.Equal(t, want != nil, ctx.Err() != nil)
		}
	})
}
