package client

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
)

// A login at members without a leader starts checks of these members. synctest fails the test if a goroutine is left.
func TestNew_LeavesNoGoroutineAfterAFailedLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leaderless := func(*received) error { return status.Error(errs.Status(errs.NoLeader)) }
		_, err := New(t.Context(), Config{
			Endpoints: []string{startNear(t, leaderless).address, startNear(t, leaderless).address},
			Username:  "user", Password: "password",
			DialOptions: []grpc.DialOption{grpc.WithContextDialer(dialNear)},
		})
		require.ErrorContains(t, err, "log in")
	})
}
