package access

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/auth/token"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/member"
	"etcd.alt/internal/proposer"
	"etcd.alt/internal/raft"
	"etcd.alt/internal/replica"
	"etcd.alt/internal/rpc"
	"etcd.alt/internal/state"
	"etcd.alt/internal/store"
)

// One method for each methods.Access.
const (
	denyAll          = "/test.Service/WithoutRow"
	open             = "/etcdserverpb.Auth/Authenticate"
	optionalToken    = "/etcdserverpb.Auth/AuthStatus"
	knownUser        = "/etcdserverpb.Lease/LeaseGrant"
	root             = "/etcdserverpb.Auth/UserList"
	rootLinearizable = "/etcdserverpb.Auth/UserAdd"
	perKey           = "/etcdserverpb.KV/Range"
	perMessage       = "/etcdserverpb.Lease/LeaseKeepAlive"
)

// laggingMember serves calls through a Guard, on a connection in memory. The rig has the users of the cluster.
// The member applies their changes only at a barrier, or when the test calls catchUp.
type laggingMember struct {
	*rig
	streams  bool // the methods have stream handlers
	conn     *grpc.ClientConn
	view     atomic.Pointer[machine.View]
	logins   chan machine.Login // not applied yet
	barriers atomic.Int64
	elapsed  atomic.Int64 // the clock for tokens
	// handler, if set, runs after the access check and returns the result of the call.
	handler func(CallInfo) error
}

// eachHandler runs a test with inline handlers and with stream handlers. Time is virtual, so no barrier times out.
func eachHandler(t *testing.T, test func(*testing.T, *laggingMember)) {
	for name, streams := range map[string]bool{"inline": false, "stream": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, newMember(t, streams)) })
		})
	}
}

// newMember returns a member with authentication, simple tokens, and the users of rig.begin.
func newMember(t *testing.T, streams bool) *laggingMember {
	m := &laggingMember{rig: newRig(t), streams: streams, logins: make(chan machine.Login, 10)}
	c, began := &m.g.c, time.Now()
	c.Now = func() time.Time { return began.Add(time.Duration(m.elapsed.Load())) }
	c.View = m.view.Load
	c.Replica = leaderOfTwo(t, func() { m.barriers.Add(1); m.catchUp() })
	c.Proposer = proposer.New(proposer.Config{Replica: c.Replica})
	c.Fail = func(call *rpc.Call, err error) { call.Fail(errs.Status(err)) }
	c.AfterBarrier = func(_ *rpc.Call, do func()) { m.barriers.Add(1); m.catchUp(); do() }
	var err error
	m.users.Tokens, err = token.New(token.Options{Now: c.Now})
	require.NoError(t, err)
	m.begin()
	m.enable()
	m.catchUp()
	m.connect("root") // the certificate counts only with ClientCertAuth
	return m
}

// leaderOfTwo returns a replica that needs barriers. It calls onBarrier before it completes one.
func leaderOfTwo(t *testing.T, onBarrier func()) (r *replica.Replica) {
	cluster := datadir.NewCluster(1, []member.Member{{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}}, {ID: 2, PeerURLs: []string{"http://127.0.0.1:2"}}})
	st, err := state.Open(state.Options{Data: datadir.Options{FS: vfs.NewMem(), Path: "data", Log: "data/log", Begin: cluster}})
	require.NoError(t, err)
	node, err := raft.New(raft.Config{ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, Entries: st.Data.Recovered.Entries, HardState: st.Data.Recovered.HardState})
	require.NoError(t, err)
	replies := map[raftpb.MessageType]raftpb.MessageType{raftpb.MsgVote: raftpb.MsgVoteResp, raftpb.MsgApp: raftpb.MsgAppResp, raftpb.MsgHeartbeat: raftpb.MsgHeartbeatResp}
	agree := func(messages []*raftpb.Message) {
		for _, m := range messages {
			if m.GetType() == raftpb.MsgHeartbeat && len(m.Context) > 0 {
				onBarrier()
			}
			_ = r.Deliver(&raftpb.Message{ // it fails only after Close
				Type: new(replies[m.GetType()]), From: m.To, To: m.From, Term: m.Term, Index: new(m.GetIndex() + uint64(len(m.Entries))), Context: m.Context,
			})
		}
	}
	r = replica.New(replica.Config{
		Node: node, Log: st.Data.Log, State: st, Send: agree, OnAnswered: func() {}, Now: func() time.Duration { return 0 }, RequestTicks: 70, RetryTicks: 5, FirstRead: 1,
	})
	t.Cleanup(func() {
		require.NoError(t, r.Close())
		require.NoError(t, st.Close())
	})
	require.Eventually(t, func() bool {
		if !r.Status().IsLeader {
			r.Tick()
		}
		return r.Status().Established
	}, time.Minute, time.Millisecond)
	return r
}

// connect replaces the connection by one with a client certificate for commonName.
func (m *laggingMember) connect(commonName string) {
	options := rpc.Options{NewState: NewConnState}
	for _, path := range []string{denyAll, open, optionalToken, knownUser, root, rootLinearizable, perKey, perMessage} {
		options.Methods = append(options.Methods, m.g.Checked(m.method(path)))
	}
	server, err := rpc.NewServer(options)
	require.NoError(m.t, err)
	listener, config := bufconn.Listen(64<<10), selfSigned(m.t, commonName)
	go server.Serve(tls.NewListener(listener, config))
	conn, err := grpc.NewClient("passthrough:///localhost", grpc.WithTransportCredentials(credentials.NewTLS(config)),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	require.NoError(m.t, err)
	m.t.Cleanup(func() { conn.Close(); server.Close() })
	m.conn = conn
}

// selfSigned returns the TLS settings for both ends of a connection.
func selfSigned(t testing.TB, commonName string) *tls.Config {
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	cert := &x509.Certificate{Subject: pkix.Name{CommonName: commonName}, DNSNames: []string{"localhost"}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, public, private)
	require.NoError(t, err)
	cert, err = x509.ParseCertificate(der)
	require.NoError(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(cert)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}},
		RootCAs:      pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert, NextProtos: []string{"h2"},
	}
}

// method returns a method that runs m.handler and sends an empty reply.
func (m *laggingMember) method(path string) rpc.Method {
	handle := func(a CallInfo) error {
		if m.handler == nil {
			return nil
		}
		return m.handler(a)
	}
	if m.streams {
		return rpc.Method{Path: path, Stream: func(_ context.Context, st *rpc.Stream) error {
			if err := handle(st); err != nil {
				return m.g.c.Status(err)
			}
			return st.Send(&pb.RangeResponse{})
		}}
	}
	return rpc.Method{Path: path, Inline: func(c *rpc.Call) {
		if err := handle(c); err != nil {
			m.g.c.Fail(c, err)
			return
		}
		c.Reply(&pb.RangeResponse{})
	}}
}

// catchUp applies the changes of users and the logins of the cluster.
func (m *laggingMember) catchUp() {
	v := m.state.View()
	m.users.OnAuthChange(v)
	m.view.Store(&machine.View{Auth: v})
	for len(m.logins) > 0 {
		m.users.OnLogins([]machine.Login{<-m.logins})
	}
}

// login returns a token for a user, as from another member.
func (m *laggingMember) login(name string) string {
	v := m.state.View()
	u, _ := v.User(name)
	draft, err := m.users.Tokens.Draft()
	require.NoError(m.t, err)
	l := machine.Login{User: name, Hash: u.Hash, Revision: v.Revision, Token: draft, Index: v.Revision}
	m.logins <- l
	text, err := m.users.Tokens.Issue(TokenLogin(&l))
	require.NoError(m.t, err)
	return text
}

func (m *laggingMember) expireTokens() { m.elapsed.Add(int64(time.Hour)) }

func (r *rig) changePassword(name string) {
	r.do(func(b *store.Batch) error {
		return r.state.ChangePassword(b, &pb.AuthUserChangePasswordRequest{Name: name, HashedPassword: "bmV3"})
	})
}

func (r *rig) grantRoot(name string) {
	r.do(func(b *store.Batch) error { return r.state.GrantRole(b, name, auth.Root) })
}

func (r *rig) revokeRoot(name string) {
	r.do(func(b *store.Batch) error { return r.state.RevokeRole(b, name, auth.Root) })
}

// call makes a call with pairs of header names and values, and checks its error.
func (m *laggingMember) call(path string, want error, headers ...string) {
	m.t.Helper()
	err := m.conn.Invoke(metadata.AppendToOutgoingContext(m.t.Context(), headers...), path, &pb.RangeRequest{}, &pb.RangeResponse{})
	if want != nil {
		want = status.Error(errs.Status(want))
	}
	require.ErrorIs(m.t, err, want, "%s with %q", path, headers)
}
