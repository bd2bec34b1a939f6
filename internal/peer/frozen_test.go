package peer

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/test/member"
)

func TestUpdate_KeepsTheURLInUse(t *testing.T) {
	a, b := start(t, 1, listen(t), func(n *node, _ *Config) { n.durations.probe = time.Hour }), start(t, 2, listen(t))
	introduce(t, a, b)
	urls := []string{"http://" + member.FreeAddress(t), b.url}
	require.NoError(t, a.Update(2, urls))
	require.Equal(t, b.url, a.InUseFirst(urls)[0])
}

func TestProbes_ReplaceADeadURLWhileStreamsAreConnected(t *testing.T) {
	a, b := pair(t)
	soon(t, func() bool {
		s := &a.link(2).status
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.connected == int(kindsOfStreams)
	})
	urls := []string{"http://" + member.FreeAddress(t), b.url + "/"} // the URL of the streams is not among them
	require.NoError(t, a.Update(2, urls))
	soon(t, func() bool { return a.InUseFirst(urls)[0] == urls[1] })
}

func TestSnapshot_WaitsForASlowReceiverButNotForAFrozenOne(t *testing.T) {
	const silence = 3 * time.Second
	var received, frozen atomic.Bool
	b := member.StartHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/raft/probing" && !frozen.Load() {
			serveProbe(w, r)
			return
		}
		if n, _ := io.Copy(io.Discard, r.Body); n > 0 {
			received.Store(true)
		}
		<-t.Context().Done()
	}))
	t.Cleanup(b.Close)
	a := start(t, 1, listen(t), func(n *node, _ *Config) { n.durations.bulk, n.durations.post = silence, silence })
	a.open = func(*raftpb.Message) (io.ReadCloser, error) { return newContent(1000, io.EOF), nil }
	require.NoError(t, a.Add(2, []string{b.URL}))
	a.link(2).format.Store(int32(SnapshotStore))
	a.Send([]*raftpb.Message{snapOf(1, 2, 9)})
	soon(t, received.Load)
	time.Sleep(silence + time.Second) // a plain timeout would end the post meanwhile
	require.Zero(t, a.sentFail.Load(), "the receiver answers probes")

	frozen.Store(true)
	soon(t, func() bool { return a.sentFail.Load() == 1 })
}

func TestClose_InterruptsThePostOfAFrozenSender(t *testing.T) {
	ln := listen(t)
	a := start(t, 1, ln, func(n *node, _ *Config) { n.durations.post = time.Hour })
	conn, err := net.Dial("tcp", ln.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	header := http.Header{"Content-Length": {"1000"}, "Expect": {"100-continue"}}
	a.stamp(header)
	fmt.Fprint(conn, "POST /raft HTTP/1.1\r\nHost: a\r\n")
	require.NoError(t, header.Write(conn))
	fmt.Fprint(conn, "\r\n")
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(t, err)
	require.Equal(t, http.StatusContinue, res.StatusCode, "the handler reads the body")

	var closed atomic.Bool
	go func() {
		a.Close()
		closed.Store(true)
	}()
	soon(t, closed.Load)
}
