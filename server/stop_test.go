package server

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/test/bufconn"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/listen"
	"etcd.alt/internal/metrics"
	"etcd.alt/test/member"
)

// The leader asks another member for its version, and gets no answer. That does not hold up its stop.
func TestClose_WhileAnotherMemberHangs(t *testing.T) {
	t.Parallel()
	asked := make(chan struct{}, 1)
	hangs := member.StartHTTPServer(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/version" {
			select {
			case asked <- struct{}{}:
			default:
			}
		}
		io.Copy(io.Discard, r.Body) // else the end of the connection is not noticed
		<-r.Context().Done()
	}))
	t.Cleanup(hangs.Close) // behind the member, which keeps its connections
	m := start(t, testConfig(t))
	_, err := call[pb.MemberAddResponse](t, dial(t, m), "Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: []string{hangs.URL}, IsLearner: true})
	require.NoError(t, err)
	<-asked
	took := member.Stopwatch(t)
	require.NoError(t, m.Close())
	require.Less(t, took(), 3*time.Second)
}

// The hash of all keys, which another member has asked for, may be under way. The data stays open until
// it is done.
func TestClose_WaitsForRequestsOfOtherMembers(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	m := &Member{config: testConfig(t), logger: zap.NewNop(), stopTicks: make(chan struct{}), listeners: listeners{peers: []net.Listener{l}}}
	require.NoError(t, m.servePeers())
	begun := make(chan struct{})
	var done atomic.Bool
	m.peerPort.serve(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		close(begun)
		<-r.Context().Done()
		time.Sleep(100 * time.Millisecond)
		done.Store(true)
	}))
	c, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer c.Close()
	_, err = io.WriteString(c, "GET /members/hashkv HTTP/1.1\r\nHost: a\r\n\r\n")
	require.NoError(t, err)
	<-begun
	require.NoError(t, m.Close())
	require.True(t, done.Load())
}

// beginCall begins a call that runs until end is called.
func beginCall(t *testing.T, address string) (end func()) {
	t.Helper()
	c, err := net.Dial("tcp", address)
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	_, err = io.WriteString(c, "POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n")
	require.NoError(t, err)
	answer, err := bufio.NewReader(c).ReadString('\n')
	require.NoError(t, err)
	require.Contains(t, answer, "100 Continue")
	return func() { _, _ = io.WriteString(c, "{}") } // the member may have ended
}

// A member that stops waits for a running call, and refuses new clients. Its metrics ports report that.
func TestClose_MemberIsNotReady(t *testing.T) {
	t.Parallel()
	m := start(t, testConfig(t))
	end := beginCall(t, m.ClientAddresses()[0].String())
	closed := make(chan error, 1)
	go func() { closed <- m.Close() }()
	require.Eventually(t, func() bool { return m.health.LinearizableRead(t.Context()) == errNotServing }, time.Minute, time.Millisecond)
	end()
	require.NoError(t, <-closed)
}

func TestAwaitClose_WaitsWithoutLimitUntilTheMemberFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Member{abandon: func(error) {}, broken: make(chan struct{})}
		stuck := make(chan struct{})
		defer close(stuck)
		began := time.Now()
		time.AfterFunc(time.Hour, func() { m.fail(errors.New("the disk is full")) })
		require.ErrorContains(t, awaitClose(func() error { <-stuck; return nil }, m.broken), "did not close")
		require.Equal(t, time.Hour+failedCloseTimeout, time.Since(began))
	})
}

func TestCloseAfterArchive_ClosesTheStateWhenTheArchiveAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answer := make(chan struct{})
		var closed atomic.Bool
		err := closeAfterArchive("dir", func() { <-answer }, func() error { closed.Store(true); return nil })
		require.ErrorContains(t, err, "--archive-dir dir has not answered")
		require.False(t, closed.Load(), "the archive still uses the state")
		close(answer)
		synctest.Wait()
		require.True(t, closed.Load())

		slow := func() error { time.Sleep(time.Hour); return io.ErrShortWrite }
		require.ErrorIs(t, closeAfterArchive("dir", func() {}, slow), io.ErrShortWrite, "the state has no timeout")
	})
}

// A logger that blocks the writer of the audit log stands for a file system that hangs.
func TestClose_UnlocksTheDataBesideABlockedAuditLog(t *testing.T) {
	t.Parallel() // the test mostly waits
	c, dir := testConfig(t), t.TempDir()
	c.AuditLog = filepath.Join(dir, "audit")
	blocked := make(chan struct{})
	core, _ := observer.New(zap.ErrorLevel)
	m, err := Start(t.Context(), c, zap.New(core, zap.Hooks(func(e zapcore.Entry) error {
		if e.Message == "failed to write the audit log" {
			close(blocked)
			<-t.Context().Done()
		}
		return nil
	})))
	require.NoError(t, err)
	require.NoError(t, os.Rename(dir, dir+".moved"))
	<-blocked
	require.ErrorContains(t, m.Close(), "--audit-log has not answered")
	c.AuditLog = ""
	putKeys(t, start(t, c), "a")
}

func TestStopCopies_FailsABackupButNotTheMember(t *testing.T) {
	m := start(t, testConfig(t))
	putKeys(t, m, "a")
	m.state.Data.StopCopies()
	_, err := m.state.Backup(t.Context())
	require.ErrorIs(t, err, errs.Stopped)
	require.NoError(t, m.Close())
}

// A client that is told "server stopped" by a member that still accepts connections tries that member again, and may lose its lease.
func TestClose_ServesStreamsUntilTheLeadershipIsTransferred(t *testing.T) {
	t.Parallel()
	members, leader, _, c := lagging(t)
	m := members[leader]
	lease := must[pb.LeaseGrantResponse](somebody{t: t, conn: dial(t, m)}, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 600})
	c.transfers.Store(true)
	closed := make(chan error)
	go func() { closed <- m.Close() }()
	require.Eventually(t, func() bool { return m.replica.Status().Transferring }, time.Minute, time.Millisecond)
	answer, err := http.Post("http://"+m.ClientAddresses()[0].String()+"/v3/lease/keepalive", "", strings.NewReader(fmt.Sprintf(`{"ID":%d}`, lease.ID)))
	if err == nil { // on a busy machine the transfer may have timed out, and the port be closed
		require.Equal(t, http.StatusOK, answer.StatusCode)
		require.NoError(t, answer.Body.Close())
	}
	require.NoError(t, <-closed)
}

func TestClose_LogsAFailedTransfer(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zap.WarnLevel)
	members := make([]*Member, 2)
	var starting errgroup.Group
	for i, c := range steadyClusterOf(t, len(members)) {
		starting.Go(func() (err error) {
			if members[i], err = Start(t.Context(), c, zap.New(core)); err == nil {
				t.Cleanup(func() { members[i].Close() })
			}
			return err
		})
	}
	require.NoError(t, starting.Wait())
	leader := leaderOf(t, members)
	require.NoError(t, members[1-leader].Close())
	require.NoError(t, members[leader].Close())
	require.Equal(t, 1, logs.FilterMessageSnippet("leadership transfer failed").Len())
}

// A follower sends a proposal once. If the leader ended with it, the client would wait for the timeout.
func TestClose_RelaysProposalsToTheNextLeader(t *testing.T) {
	t.Parallel()
	const heartbeat = 400 * time.Millisecond
	var hold atomic.Bool
	proposal, votes := make(chan func(), 1), make(chan func(), 100)
	env := defaultEnvironment()
	env.sending = func(send func([]*raftpb.Message)) func([]*raftpb.Message) {
		return func(all []*raftpb.Message) {
			for _, m := range all {
				one := func() { send([]*raftpb.Message{m}) }
				switch {
				case hold.Load() && m.GetType() == raftpb.MsgProp && bytes.Contains(m.Entries[len(m.Entries)-1].Data, []byte("relayed")):
					proposal <- one
				case hold.Load() && m.GetType() == raftpb.MsgVoteResp:
					votes <- one
				default:
					one()
				}
			}
		}
	}
	configs := steadyClusterOf(t, 3)
	for _, c := range configs {
		c.HeartbeatInterval = heartbeat
	}
	members := startAllWith(t, configs, environments(len(configs), env))
	leader := leaderOf(t, members)
	conn := dial(t, members[(leader+1)%3])
	hold.Store(true)
	answered, closed := make(chan error, 1), make(chan error, 1)
	go func() { answered <- put(t, conn, "relayed", 1) }()
	propose := <-proposal
	go func() { closed <- members[leader].Close() }()
	first, second := <-votes, <-votes
	time.Sleep(heartbeat * 3 / 2) // a slow election
	hold.Store(false)
	first()
	second()
	require.Eventually(t, func() bool { return members[leader].replica.Status().Leader != 0 }, time.Minute, time.Millisecond)
	time.Sleep(4 * giveAwayLook) // a slow link
	propose()
	require.NoError(t, <-answered)
	require.NoError(t, <-closed)
}

// A TCP probe or a spare connection of an HTTP client has sent no request. The clock of this test is virtual.
func TestClose_ClosesUnusedMetricsConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := bufconn.Listen(1 << 10)
		m := &Member{logger: zap.NewNop(), counts: metrics.New(""), stopTicks: make(chan struct{})}
		m.listeners.metrics = []net.Listener{forHTTP(l, url.URL{Scheme: "http"}, nil, listen.NewLimit(10, nil), m.logger)}
		require.NoError(t, m.serveMetrics())
		unused, err := l.Dial()
		require.NoError(t, err)
		defer unused.Close()
		used, err := l.Dial()
		require.NoError(t, err)
		defer used.Close()
		_, err = io.WriteString(used, "GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n")
		require.NoError(t, err)
		synctest.Wait()

		closed := make(chan error, 1)
		go func() { closed <- m.Close() }()
		synctest.Wait()
		_, err = unused.Write([]byte("G"))
		assert.ErrorIs(t, err, io.ErrClosedPipe)
		answer, err := http.ReadResponse(bufio.NewReader(used), nil)
		require.NoError(t, err)
		_, err = io.Copy(io.Discard, answer.Body)
		require.NoError(t, err, "a running request is answered")
		require.NoError(t, <-closed)
	})
}
