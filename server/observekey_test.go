package server

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/electionpb"
	pb "etcd.alt/api/etcdserverpb"
)

// observeLeader starts an Observe call for the election l, and receives the present leader. The returned function receives the next message.
func observeLeader(s somebody) (next func() error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 30*time.Second)
	s.t.Cleanup(cancel)
	stream := s.open(ctx, "/v3electionpb.Election/Observe")
	require.NoError(s.t, stream.SendMsg(&electionpb.LeaderRequest{Name: []byte("l")}))
	next = func() error { return stream.RecvMsg(&electionpb.LeaderResponse{}) }
	require.NoError(s.t, next())
	return next
}

// A token of another issuer is older than "auth enable", and valid after it.
func TestObserve_BegunWithoutAuthEndsWithItsSigningKey(t *testing.T) {
	path, secret := filepath.Join(t.TempDir(), "secret"), []byte("a secret that gets stolen")
	require.NoError(t, os.WriteFile(path, secret, 0o600))
	c := newIsland(t, "jwt,sign-method=HS256,check-revision=false,priv-key="+path, 1)
	anon := somebody{t, dial(t, c.members[0]), ""}
	text, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"username": "root", "exp": time.Now().Add(time.Hour).Unix()}).SignedString(secret)
	require.NoError(t, err)
	leader := must[electionpb.CampaignResponse](anon, "/v3electionpb.Election/Campaign", &electionpb.CampaignRequest{Name: []byte("l")}).Leader
	next := observeLeader(somebody{t, anon.conn, text})
	root := anon.enable()
	must[electionpb.ProclaimResponse](root, "/v3electionpb.Election/Proclaim", &electionpb.ProclaimRequest{Leader: leader})
	require.NoError(t, next())

	require.NoError(t, os.WriteFile(path+".new", []byte("a secret that is new"), 0o600))
	require.NoError(t, os.Rename(path+".new", path))
	require.Eventually(t, func() bool { _, err := root.get("k"); return err != nil }, time.Minute, 10*time.Millisecond)
	must[electionpb.ProclaimResponse](anon.login("root", "r"), "/v3electionpb.Election/Proclaim", &electionpb.ProclaimRequest{Leader: leader})
	require.ErrorContains(t, next(), "invalid auth token")
}

func TestObserve_EndsIfItsKeyWasRemovedWhileAuthWasDisabled(t *testing.T) {
	c, alice, root := aliceAndRoot(t, "jwt")
	anon := somebody{t, root.conn, ""}
	leader := must[electionpb.CampaignResponse](root, "/v3electionpb.Election/Campaign", &electionpb.CampaignRequest{Name: []byte("l")}).Leader
	proclaim := func(s somebody) {
		must[electionpb.ProclaimResponse](s, "/v3electionpb.Election/Proclaim", &electionpb.ProclaimRequest{Leader: leader})
	}
	next := observeLeader(alice)
	proclaim(root)
	require.NoError(t, next(), "the watcher of the call exists")
	must[pb.AuthDisableResponse](root, "Auth/AuthDisable", &pb.AuthDisableRequest{})
	c.writeKeys()
	require.Eventually(t, func() bool { _, err := c.members[0].users.Tokens.Read(alice.token); return err != nil }, time.Minute, 10*time.Millisecond)
	proclaim(anon)
	require.NoError(t, next(), "no token is needed")

	must[pb.AuthEnableResponse](anon, "Auth/AuthEnable", &pb.AuthEnableRequest{})
	proclaim(anon.login("root", "r"))
	require.ErrorContains(t, next(), "invalid auth token")
}
