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
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/authpb"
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
	const size = 1 << 20
	passwords := password.New(password.Options{Cost: password.MinCost, Parallel: 1, PerAddress: queuedHashes})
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

	f.requireSmallQueue(passwords, "Authenticate", &pb.AuthenticateRequest{Name: long[:size/2], Password: long[:size/2]})
	f.requireSmallQueue(passwords, "Authenticate", padded(&pb.AuthenticateRequest{Name: "a"}, size))
}

func TestUserAdd_KeepsNoUnknownFieldsInTheQueue(t *testing.T) {
	passwords := password.New(password.Options{Cost: password.MinCost, Parallel: 1, PerAddress: queuedHashes})
	defer passwords.Close()
	f := newForgetfulWith(t, func(c *Config) { c.Passwords = passwords })
	f.requireSmallQueue(passwords, "UserAdd", padded(&pb.AuthUserAddRequest{Name: "a"}, 1<<20))
	f.requireSmallQueue(passwords, "UserAdd", &pb.AuthUserAddRequest{Name: "a", Options: padded(&authpb.UserAddOptions{}, 1<<20)})
}

func TestUserChangePassword_KeepsNoLongNameInTheQueue(t *testing.T) {
	passwords := password.New(password.Options{Cost: password.MinCost, Parallel: 1})
	defer passwords.Close()
	f := newForgetfulWith(t, func(c *Config) { c.Passwords = passwords })
	defer occupy(passwords)()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	r := &pb.AuthUserChangePasswordRequest{Name: strings.Repeat("x", longestName+1), Password: "p"}
	require.ErrorContains(t, f.conn.Invoke(ctx, "/etcdserverpb.Auth/UserChangePassword", r, &pb.AuthUserChangePasswordResponse{}), "user name not found")
}

const queuedHashes = 16

// requireSmallQueue fills the queue with calls of a method of Auth, and checks that they keep little of their request.
func (f *forgetful) requireSmallQueue(passwords *password.Keeper, method string, request proto.Message) {
	f.t.Helper()
	var calls sync.WaitGroup
	defer calls.Wait()
	defer occupy(passwords)()
	before := liveHeap()
	answers := make(chan error, queuedHashes+1)
	for range queuedHashes + 1 {
		calls.Go(func() {
			answers <- f.conn.Invoke(f.t.Context(), "/etcdserverpb.Auth/"+method, request, &pb.AuthenticateResponse{})
		})
	}
	require.Equal(f.t, codes.ResourceExhausted, status.Code(<-answers), "the other calls wait")
	require.Less(f.t, liveHeap()-before, int64(queuedHashes*proto.Size(request)/4))
}

// occupy takes a slot for hashes until release is called.
func occupy(passwords *password.Keeper) (release func()) {
	occupied, released := make(chan struct{}), make(chan struct{})
	var call sync.WaitGroup
	call.Go(func() {
		_, _ = passwords.Compare(context.Background(), "other", "other", func() ([]byte, error) {
			close(occupied)
			<-released
			return nil, context.Canceled
		}, "")
	})
	<-occupied
	return func() {
		close(released)
		call.Wait()
	}
}

// padded adds an unknown field of size bytes to m.
func padded[M proto.Message](m M, size int) M {
	m.ProtoReflect().SetUnknown(protowire.AppendBytes(protowire.AppendTag(nil, 100, protowire.BytesType), make([]byte, size)))
	return m
}

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
