package service

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
)

// The leader neither answers nor closes its connections.
func TestPromote_GoesToTheNextLeaderWithoutATimeout(t *testing.T) {
	f, asked := follow(t), make(chan struct{})
	f.service.c.Peers.Promote = func(ctx context.Context, urls []string, _ uint64, _ string) error {
		if urls[0] == "http://127.0.0.1:3" {
			return errs.LearnerNotReady
		}
		close(asked)
		<-ctx.Done()
		return ctx.Err()
	}
	promoted := make(chan error, 1)
	go func() { promoted <- f.service.Promote(t.Context(), 4, "") }()
	<-asked
	f.heartbeat(3, 3)
	require.ErrorIs(t, <-promoted, errs.LearnerNotReady)
}

// A leader of the first release or of upstream accepts only the token, so a failed request must not be its last use.
func TestPromote_UsesItsAuthorizationsInTurn(t *testing.T) {
	f := follow(t)
	var sent []string
	f.service.c.Peers.Promote = func(_ context.Context, _ []string, _ uint64, authorization string) error {
		if sent = append(sent, authorization); len(sent) < 3 {
			return io.ErrUnexpectedEOF
		}
		return errs.LearnerNotReady
	}
	require.ErrorIs(t, f.service.Promote(t.Context(), 4, "token", "name"), errs.LearnerNotReady)
	require.Equal(t, []string{"token", "name", "token"}, sent)
}
