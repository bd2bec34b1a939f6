package server

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth/token"
)

const (
	stolenSecret = "a secret that gets stolen"
	keyRemoved   = "rpc error: code = Unavailable desc = etcdserver: the signing key of the auth token was removed"
)

// twoSecrets is a member that accepts the tokens of its own secret, and those of stolenSecret.
type twoSecrets struct {
	t      *testing.T
	anon   somebody
	stolen string       // the file of stolenSecret
	later  atomic.Int64 // nanoseconds by which the clock for tokens is ahead
	logs   *observer.ObservedLogs
}

func newTwoSecrets(t *testing.T, options string) *twoSecrets {
	s := &twoSecrets{t: t, stolen: filepath.Join(t.TempDir(), "stolen")}
	own := filepath.Join(t.TempDir(), "own")
	require.NoError(t, os.WriteFile(own, []byte("a secret that stays secret"), 0o600))
	require.NoError(t, os.WriteFile(s.stolen, []byte(stolenSecret), 0o600))
	c, env := authConfig(t), defaultEnvironment()
	var err error
	c.AuthToken, err = token.Parse("jwt,sign-method=HS256,check-revision=false,priv-key=" + own + ",other-secret=" + s.stolen + options)
	require.NoError(t, err)
	env.now = s.now
	core, logs := observer.New(zap.InfoLevel)
	m, err := startIn(t.Context(), env, c, zap.New(core))
	require.NoError(t, err)
	t.Cleanup(func() { m.Close() })
	s.anon, s.logs = somebody{t, dial(t, m), ""}, logs
	return s
}

func (s *twoSecrets) now() time.Time { return time.Now().Add(time.Duration(s.later.Load())) }

// thief returns a client with a token of stolenSecret. The token lives for five minutes.
func (s *twoSecrets) thief() somebody {
	claims := jwt.MapClaims{"username": "root", "exp": s.now().Add(5 * time.Minute).Unix()}
	text, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(stolenSecret))
	require.NoError(s.t, err)
	return somebody{s.t, s.anon.conn, text}
}

// removeStolen replaces stolenSecret, and returns the log line about its streams.
func (s *twoSecrets) removeStolen() observer.LoggedEntry {
	require.NoError(s.t, os.WriteFile(s.stolen+".new", []byte("a secret that is new"), 0o600))
	require.NoError(s.t, os.Rename(s.stolen+".new", s.stolen))
	lines := func() []observer.LoggedEntry { return s.logs.FilterMessageSnippet("a token of a removed key").All() }
	require.Eventually(s.t, func() bool { return len(lines()) > 0 }, 30*time.Second, 10*time.Millisecond)
	return lines()[0]
}

// watchK returns a stream with a watcher of the key k.
func watchK(s somebody) *watching {
	s.t.Helper()
	w := s.watch()
	w.create("k", "")
	w.next(func(r *pb.WatchResponse) bool { return r.Created && !r.Canceled })
	return w
}

// goesOn checks that the stream still serves requests, and receives a put of the key k.
func (w *watching) goesOn(writer somebody) {
	w.t.Helper()
	w.create("other", "")
	w.next(func(r *pb.WatchResponse) bool { return r.Created })
	require.NoError(w.t, writer.put("k", "v"))
	w.next(func(r *pb.WatchResponse) bool { return len(r.Events) == 1 })
}

func TestWatch_EndsWhenItsSigningKeyIsRemoved(t *testing.T) {
	t.Parallel()
	s := newTwoSecrets(t, ",end-watches=true")
	beforeAuth := watchK(s.thief())
	s.anon.enable()
	expired := watchK(s.thief())
	s.later.Add(int64(time.Hour))
	root := s.anon.login("root", "r")
	valid, halfClosed, other := watchK(s.thief()), watchK(s.thief()), watchK(root)
	require.NoError(t, halfClosed.stream.CloseSend())

	line := s.removeStolen()
	require.Contains(t, line.Message, "ended")
	require.EqualValues(t, 4, line.ContextMap()["streams"])
	for _, w := range []*watching{beforeAuth, expired, valid, halfClosed} {
		require.EqualError(t, w.stream.RecvMsg(&pb.WatchResponse{}), keyRemoved)
	}
	other.goesOn(root)
}

// The stream would otherwise go on after "auth enable".
func TestWatch_EndsIfItsSigningKeyIsRemovedWhileAuthIsDisabled(t *testing.T) {
	t.Parallel()
	s := newTwoSecrets(t, ",end-watches=true")
	root := s.anon.enable()
	w := watchK(s.thief())
	must[pb.AuthDisableResponse](root, "Auth/AuthDisable", &pb.AuthDisableRequest{})
	s.removeStolen()
	require.EqualError(t, w.stream.RecvMsg(&pb.WatchResponse{}), keyRemoved)
}

func TestWatch_OutlivesItsSigningKeyWithAWarning(t *testing.T) {
	t.Parallel()
	s := newTwoSecrets(t, "")
	root := s.anon.enable()
	w := watchK(s.thief())
	line := s.removeStolen()
	require.Equal(t, zap.WarnLevel, line.Level)
	require.EqualValues(t, 1, line.ContextMap()["streams"])
	w.goesOn(root)
}
