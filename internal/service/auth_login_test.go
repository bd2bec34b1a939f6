package service

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth/password"
)

// A slow link to the leader delays a login at a follower, but not the hashes of other calls.
func TestAuthenticate_HoldsNoHashSlotDuringItsBarrier(t *testing.T) {
	passwords := password.New(password.Options{Cost: password.MinCost, Parallel: 1})
	defer passwords.Close()
	f := newForgetfulWith(t, func(c *Config) { c.Passwords = passwords })
	call := func(method string, in, out any) error {
		return f.conn.Invoke(t.Context(), "/etcdserverpb.Auth/"+method, in, out)
	}
	require.NoError(t, call("UserAdd", &pb.AuthUserAddRequest{Name: "root", Password: "r"}, &pb.AuthUserAddResponse{}))
	require.NoError(t, call("UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}, &pb.AuthUserGrantRoleResponse{}))
	require.NoError(t, call("AuthEnable", &pb.AuthEnableRequest{}, &pb.AuthEnableResponse{}))

	f.alone.Store(true)
	login := make(chan error, 1)
	go func() {
		login <- call("Authenticate", &pb.AuthenticateRequest{Name: "root", Password: "r"}, &pb.AuthenticateResponse{})
	}()
	require.Eventually(t, func() bool { return f.ignored.Load() > 0 }, time.Minute, 100*time.Microsecond)
	_, err := passwords.Hash(t.Context(), "other", "other", "pw") // if the login has the slot, this outlasts its barrier
	require.NoError(t, err)

	f.alone.Store(false)
	require.NoError(t, f.tickUntil(login))
}
