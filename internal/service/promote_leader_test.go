package service

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/internal/access"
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
	go func() { promoted <- f.service.Promote(t.Context(), 4, access.Credential{}) }()
	<-asked
	f.heartbeat(3, 3)
	require.ErrorIs(t, <-promoted, errs.LearnerNotReady)
}
