package server

import (
	"context"
	"encoding/base64"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/api/authpb"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// verbatim is a codec that sends bytes unchanged and drops replies.
type verbatim struct{}

func (verbatim) Name() string                       { return "proto" }
func (verbatim) Marshal(v any) ([]byte, error)      { return v.([]byte), nil }
func (verbatim) Unmarshal(data []byte, v any) error { return nil }

// raw calls a method with any bytes as the request.
func (s somebody) raw(method string, message []byte) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	var nothing struct{}
	return s.conn.Invoke(ctx, "/etcdserverpb."+method, message, &nothing, grpc.ForceCodec(verbatim{}))
}

// A request that cannot be decoded is refused before its proposal. Its entry would stop
// every member, and again at each start.
func TestInvalidMessage_IsNotProposed(t *testing.T) {
	t.Parallel() // the test mostly waits
	for _, method := range []string{"Auth/RoleDelete", "Auth/AuthEnable", "Auth/RoleGrantPermission"} {
		t.Run(method[5:], func(t *testing.T) {
			c := authConfig(t)
			m := start(t, c)
			defer m.Close()
			anon := somebody{t, dial(t, m), ""}
			require.NoError(t, anon.put("k", "v"))
			err := anon.raw(method, []byte{0x0a, 0x05, 0x61})
			t.Log(err)
			select {
			case why := <-m.Failed():
				t.Errorf("the member has stopped: %v", why)
			case <-time.After(time.Second):
			}
			_ = m.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			again, err := Start(ctx, c, m.logger)
			if !assertNoError(t, err) {
				return
			}
			defer again.Close()
			require.NoError(t, somebody{t, dial(t, again), ""}.put("k", "w"))
		})
	}
}

func assertNoError(t *testing.T, err error) bool {
	if err != nil {
		t.Errorf("the member does not start again: %v", err)
	}
	return err == nil
}

// The names of users and roles must be valid UTF-8. Otherwise no client could decode a
// list with such a name, or delete it.
func TestUserAndRoleNames_MustBeUTF8(t *testing.T) {
	m := start(t, authConfig(t))
	defer m.Close()
	anon := somebody{t, dial(t, m), ""}
	for add, list := range map[string]func() error{
		"Auth/RoleAdd": func() error {
			_, err := ask[pb.AuthRoleListResponse](anon, "Auth/RoleList", &pb.AuthRoleListRequest{})
			return err
		},
		"Auth/UserAdd": func() error {
			_, err := ask[pb.AuthUserListResponse](anon, "Auth/UserList", &pb.AuthUserListRequest{})
			return err
		},
	} {
		if err := anon.raw(add, []byte{0x0a, 0x02, 0xff, 0xfe}); err == nil {
			t.Errorf("%s accepts a name that is not UTF-8", add)
		}
		if err := list(); err != nil {
			t.Errorf("after %s: %v", add, err)
		}
	}
}

// A start applies earlier logins again from the log. Their expired tokens must stay
// invalid.
func TestToken_StaysExpiredAfterACrash(t *testing.T) {
	c := authConfig(t)
	c.AuthTokenTTL = time.Minute
	var later atomic.Int64
	env := defaultEnvironment()
	env.now = func() time.Time { return time.Now().Add(time.Duration(later.Load())) }
	m := startWith(t, c, env)
	anon := somebody{t, dial(t, m), ""}
	root := anon.enable()
	require.NoError(t, root.put("k", "v"))
	later.Store(int64(time.Hour))
	require.EqualError(t, root.put("k", "w"), invalidToken, "the token has expired")

	// These are the files as a power cut leaves them.
	crashed := authConfig(t)
	crashed.AuthTokenTTL = c.AuthTokenTTL
	require.NoError(t, os.CopyFS(crashed.DataDir, os.DirFS(c.DataDir)))
	require.NoError(t, m.Close())
	again := startWith(t, crashed, env)
	defer again.Close()
	root.conn = dial(t, again)
	require.EqualError(t, root.put("k", "w"), invalidToken, "the token expired an hour ago")
}

// Tools that manage users may create a deleted user again, with the same password hash.
// The tokens of the old user must stay invalid.
func TestToken_OfADeletedUserStaysInvalid(t *testing.T) {
	m := start(t, authConfig(t))
	defer m.Close()
	anon := somebody{t, dial(t, m), ""}
	hash, err := bcrypt.GenerateFromPassword([]byte("pw"), 4)
	require.NoError(t, err)
	alice := &pb.AuthUserAddRequest{Name: "alice", HashedPassword: base64.StdEncoding.EncodeToString(hash)}
	anon.addRole("r", permission(authpb.Permission_READ, "k", ""))
	must[pb.AuthUserAddResponse](anon, "Auth/UserAdd", alice)
	root := anon.enable()
	old := anon.login("alice", "pw")
	must[pb.AuthUserDeleteResponse](root, "Auth/UserDelete", &pb.AuthUserDeleteRequest{Name: "alice"})
	_, err = old.get("k")
	require.EqualError(t, err, invalidToken)
	must[pb.AuthUserAddResponse](root, "Auth/UserAdd", alice)
	must[pb.AuthUserGrantRoleResponse](root, "Auth/UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "alice", Role: "r"})
	_, err = old.get("k")
	require.EqualError(t, err, invalidToken, "the new alice is another user")
}

func TestChangePassword_ToAnEmptyOneAllowsNoLogin(t *testing.T) {
	m := start(t, authConfig(t))
	defer m.Close()
	anon := somebody{t, dial(t, m), ""}
	must[pb.AuthUserAddResponse](anon, "Auth/UserAdd", &pb.AuthUserAddRequest{Name: "alice", Password: "pw"})
	must[pb.AuthUserChangePasswordResponse](anon.enable(), "Auth/UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: "alice"})
	for _, password := range []string{"", "pw"} {
		_, err := ask[pb.AuthenticateResponse](anon, "Auth/Authenticate", &pb.AuthenticateRequest{Name: "alice", Password: password})
		require.ErrorContains(t, err, "authentication failed")
	}
}

// A permission with an unknown type allows nothing. Members of upstream decide the same.
func TestPermission_OfAnUnknownTypeAllowsNothing(t *testing.T) {
	m := start(t, authConfig(t))
	defer m.Close()
	anon := somebody{t, dial(t, m), ""}
	anon.addRole("r", permission(authpb.Permission_Type(3), "k", ""))
	anon.addUser("alice", "pw", "r")
	anon.enable()
	alice := anon.login("alice", "pw")
	require.EqualError(t, alice.put("k", "v"), permissionDenied)
	_, err := alice.get("k")
	require.EqualError(t, err, permissionDenied)
}

// A password hash with a cost of 31 is refused. One login with it would take a day, and
// block all others.
func TestPasswordHash_WithAHighCostIsRefused(t *testing.T) {
	m := start(t, authConfig(t))
	defer m.Close()
	anon := somebody{t, dial(t, m), ""}
	hash, err := bcrypt.GenerateFromPassword([]byte("pw"), 4)
	require.NoError(t, err)
	copy(hash, "$2a$31$")
	_, err = ask[pb.AuthUserAddResponse](anon, "Auth/UserAdd", &pb.AuthUserAddRequest{Name: "slow", HashedPassword: base64.StdEncoding.EncodeToString(hash)})
	require.Equal(t, codes.InvalidArgument, status.Code(err), "accepted: %v", err)
}

// An empty token is invalid. The call does not use the client certificate instead,
// because that may belong to a proxy.
func TestToken_EmptyIsInvalid(t *testing.T) {
	m := start(t, authConfig(t))
	defer m.Close()
	anon := somebody{t, dial(t, m), ""}
	root := anon.enable()
	for _, headers := range [][]string{{"token", ""}, {"token", "", "authorization", root.token}, {"authorization", "Bearer "}} {
		ctx := metadata.AppendToOutgoingContext(t.Context(), headers...)
		err := anon.conn.Invoke(ctx, "/etcdserverpb.KV/Range", &pb.RangeRequest{Key: []byte("k")}, &pb.RangeResponse{})
		if err == nil || err.Error() != invalidToken {
			t.Errorf("%q: %v", headers[:len(headers)-1], err)
		}
	}
	ca := member.NewAuthority(t, "ca")
	c := authConfig(t)
	c.ClientCertFile, c.ClientKeyFile = ca.Issue("member")
	c.ClientTrustedCAFile, c.ClientCertAuth = ca.File(), true
	c.ListenClientURLs = mustURLs("https://" + member.FreeAddress(t))
	secure := start(t, c)
	defer secure.Close()
	conn, err := grpc.NewClient("passthrough:///"+secure.ClientAddresses()[0].String(), grpc.WithTransportCredentials(credentials.NewTLS(ca.Client(ca.Issue("root")))))
	require.NoError(t, err)
	defer conn.Close()
	somebody{t, conn, ""}.addUser("root", "r", "root")
	must[pb.AuthEnableResponse](somebody{t, conn, ""}, "Auth/AuthEnable", &pb.AuthEnableRequest{})
	ctx := metadata.AppendToOutgoingContext(t.Context(), "token", "")
	err = conn.Invoke(ctx, "/etcdserverpb.KV/Put", &pb.PutRequest{Key: []byte("k")}, &pb.PutResponse{})
	if err == nil || err.Error() != invalidToken {
		t.Errorf("with root's certificate: %v", err)
	}
}
