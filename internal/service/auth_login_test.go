package service

import (
	"context"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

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

// Only the number of waiting logins is limited, and they need no credential. So each must be small.
func TestAuthenticate_KeepsNoLongNameOrPasswordInTheQueue(t *testing.T) {
	const waiting, size = 16, 1 << 20
	passwords := password.New(password.Options{Cost: password.MinCost, Parallel: 1, PerAddress: waiting})
	defer passwords.Close()
	f := newForgetfulWith(t, func(c *Config) { c.Passwords = passwords })
	call := func(method string, in, out any) error {
		return f.conn.Invoke(t.Context(), "/etcdserverpb.Auth/"+method, in, out)
	}
	login := func(name, pass string) error {
		return call("Authenticate", &pb.AuthenticateRequest{Name: name, Password: pass}, &pb.AuthenticateResponse{})
	}
	long := strings.Repeat("x", size)
	name, pass := long[:longestName], long[:password.MaxLength]
	require.NoError(t, call("UserAdd", &pb.AuthUserAddRequest{Name: name, Password: pass}, &pb.AuthUserAddResponse{}))
	require.NoError(t, call("UserAdd", &pb.AuthUserAddRequest{Name: "root", Password: "r"}, &pb.AuthUserAddResponse{}))
	require.NoError(t, call("UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}, &pb.AuthUserGrantRoleResponse{}))
	require.NoError(t, call("AuthEnable", &pb.AuthEnableRequest{}, &pb.AuthEnableResponse{}))
	require.NoError(t, login(name, pass))
	require.ErrorContains(t, login(long, pass), "authentication failed")
	require.ErrorContains(t, login(name, long), "authentication failed")

	var calls sync.WaitGroup
	defer calls.Wait()
	holding, release := context.WithCancel(t.Context())
	defer release()
	occupied := make(chan struct{})
	calls.Go(func() {
		_, _ = passwords.Compare(holding, "other", "other", func() ([]byte, error) {
			close(occupied)
			<-holding.Done()
			return nil, holding.Err()
		}, "")
	})
	<-occupied
	heap := func() int64 {
		runtime.GC()
		runtime.GC() // empties the pools
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	answers := make(chan error, waiting+1)
	for range waiting + 1 {
		calls.Go(func() { answers <- login(long[:size/2], long[:size/2]) })
	}
	require.Equal(t, codes.ResourceExhausted, status.Code(<-answers), "the other logins wait")
	require.Less(t, heap()-before, int64(waiting*size/4))
}
