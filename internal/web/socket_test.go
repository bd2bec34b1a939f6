package web

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/rpc"
	"etcd.alt/test/member"
)

func TestWebSocket(t *testing.T) {
	left := make(chan error, 10)
	url := serve(t, []rpc.Method{
		{Path: "/etcdserverpb.Maintenance/Status", Inline: func(c *rpc.Call) {
			token, _ := c.Metadata("authorization")
			c.Reply(&etcdserverpb.StatusResponse{Version: token})
		}},
		{Path: "/etcdserverpb.KV/Compact", Inline: func(c *rpc.Call) { c.Fail(codes.OutOfRange, "too late") }},
		{Path: "/etcdserverpb.Watch/Watch", Stream: func(ctx context.Context, s *rpc.Stream) error {
			for {
				b, err := s.Recv()
				if errors.Is(err, io.EOF) {
					<-ctx.Done()
					left <- ctx.Err()
					return ctx.Err()
				}
				if err != nil {
					left <- err
					return err
				}
				r := &etcdserverpb.WatchRequest{}
				if err := r.UnmarshalVT(b); err != nil {
					return status.Error(codes.Internal, err.Error())
				}
				if err := s.Send(&etcdserverpb.WatchResponse{WatchId: r.GetCreateRequest().GetStartRevision()}); err != nil {
					return err
				}
			}
		}},
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	open := func(path string, header http.Header, subprotocols ...string) (*websocket.Conn, *http.Response, error) {
		return websocket.Dial(ctx, "ws"+strings.TrimPrefix(url, "http")+path, &websocket.DialOptions{HTTPHeader: header, Subprotocols: subprotocols})
	}
	must := func(c *websocket.Conn, res *http.Response, err error) *websocket.Conn {
		t.Helper()
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.CloseNow() })
		return c
	}
	read := func(c *websocket.Conn) string {
		t.Helper()
		kind, b, err := c.Read(ctx)
		require.NoError(t, err)
		require.Equal(t, websocket.MessageText, kind)
		return string(b)
	}

	// One response, and the end.
	for name, tc := range map[string]struct {
		header       http.Header
		subprotocols []string
		want         string
	}{
		"no token":                   {nil, nil, `{}`},
		"no token of other pages":    {http.Header{"Origin": {"http://elsewhere"}}, nil, `{}`},
		"subprotocol":                {nil, []string{"Bearer", "abc"}, `{"version":"Bearer abc"}`},
		"subprotocol of other pages": {http.Header{"Origin": {"http://elsewhere"}}, []string{"Bearer", "abc"}, `{"version":"Bearer abc"}`},
		"cookie":                     {http.Header{"Cookie": {"token=abc"}}, nil, `{"version":"Bearer abc"}`},
		"header":                     {http.Header{"Authorization": {"abc"}}, nil, `{"version":"abc"}`},
	} {
		c, res, err := open("/v3/maintenance/status", tc.header, tc.subprotocols...)
		c = must(c, res, err)
		require.Equal(t, slices.Contains(tc.subprotocols, bearer), c.Subprotocol() == bearer, name)
		require.NoError(t, c.Write(ctx, websocket.MessageText, []byte(`{}`)))
		require.Equal(t, tc.want, read(c), name)
		_, _, err = c.Read(ctx)
		require.Equal(t, websocket.StatusNormalClosure, websocket.CloseStatus(err), name)
	}
	c := must(open("/v3/kv/compaction", nil))
	require.NoError(t, c.Write(ctx, websocket.MessageText, []byte(`{}`)))
	require.Equal(t, `{"code":11,"message":"too late"}`, read(c))

	// A stream, until the client closes it. Requests may be split.
	c = must(open("/v3/watch", nil))
	for _, n := range []string{"7", "8"} {
		require.NoError(t, c.Write(ctx, websocket.MessageText, []byte(`{"create_request":`)))
		require.NoError(t, c.Write(ctx, websocket.MessageText, []byte(`{"start_revision":`+n+`}}`)))
		require.Equal(t, `{"result":{"watch_id":"`+n+`"}}`, read(c))
	}
	require.NoError(t, c.Close(websocket.StatusNormalClosure, ""))
	require.Error(t, <-left)

	c = must(open("/v3/watch", nil))
	require.NoError(t, c.Write(ctx, websocket.MessageText, []byte(`{"create_request":}`)))
	require.Contains(t, read(c), `{"error":{"code":3,`)
	require.Error(t, <-left)

	c = must(open("/v3/watch", nil))
	require.NoError(t, c.CloseNow()) // the client has failed
	require.Error(t, <-left)

	// A page of another origin cannot use a browser's cookies.
	_, res, err := open("/v3/maintenance/status", http.Header{"Origin": {"http://elsewhere"}, "Cookie": {"token=abc"}})
	require.Error(t, err)
	require.Equal(t, http.StatusForbidden, res.StatusCode)
	_, res, err = open("/v3/nonsense", nil)
	require.Error(t, err)
	require.Equal(t, http.StatusNotFound, res.StatusCode)
}

func TestWebSocket_RunsNoCallWithoutARequest(t *testing.T) {
	var calls atomic.Int32
	served := make(chan struct{}, 1)
	g := newGateway(1 << 10)
	address := serveBehind(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.ServeHTTP(w, r)
		served <- struct{}{}
	}), []rpc.Method{{Path: "/etcdserverpb.Auth/AuthDisable", Inline: func(c *rpc.Call) {
		calls.Add(1)
		c.Reply(&etcdserverpb.AuthDisableResponse{})
	}}})
	for range 200 { // the end of the body races with the cancellation of the call
		c, _, err := websocket.Dial(t.Context(), "ws://"+address+"/v3/auth/disable", nil)
		require.NoError(t, err)
		require.NoError(t, c.CloseNow())
		<-served
	}
	require.Zero(t, calls.Load())
}

func TestWebSocket_EndsAtAStopUnlessItsRequestHasBegun(t *testing.T) {
	s, err := rpc.NewServer(rpc.Options{Web: newGateway(1 << 10), Methods: []rpc.Method{
		{Path: "/etcdserverpb.Maintenance/Status", Inline: func(c *rpc.Call) { c.Reply(&etcdserverpb.StatusResponse{Version: "answered"}) }},
	}})
	require.NoError(t, err)
	l, err := member.Listen()
	require.NoError(t, err)
	go s.Serve(l)
	defer s.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	open := func() *websocket.Conn {
		c, _, err := websocket.Dial(ctx, "ws://"+l.Addr().String()+"/v3/maintenance/status", nil)
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.CloseNow() })
		return c
	}
	idle, begun := open(), open()
	require.NoError(t, begun.Write(ctx, websocket.MessageText, []byte("{")))
	answer := make(chan string, 1)
	go func() {
		_, line, _ := begun.Read(ctx) // after an error, the line is empty
		answer <- string(line)
	}()
	require.NoError(t, begun.Ping(ctx)) // the pong shows that the member has read the first message

	s.StopAccepting()
	_, line, err := idle.Read(ctx)
	require.NoError(t, err)
	require.Contains(t, string(line), "etcdserver: server stopped")
	require.NoError(t, begun.Write(ctx, websocket.MessageText, []byte("}")))
	require.Contains(t, <-answer, "answered")
}

// socketPair returns both ends of a WebSocket.
func socketPair(t *testing.T) (*socketWriter, *websocket.Conn) {
	accepted := make(chan *websocket.Conn, 1)
	address := serveBehind(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c, err := websocket.Accept(w, r, nil); err == nil {
			accepted <- c
			<-c.CloseRead(t.Context()).Done()
		}
	}), nil)
	client, _, err := websocket.Dial(t.Context(), "ws://"+address, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.CloseNow() })
	client.SetReadLimit(-1)
	return &socketWriter{ctx: t.Context(), conn: <-accepted}, client
}

func TestSocketWriter_SendsEachLineAsOneMessage(t *testing.T) {
	var lines []string
	for _, n := range []int{1, maxFrame - 1, maxFrame, maxFrame + 1, 0, 3*maxFrame + 7, 2 * maxFrame} {
		lines = append(lines, strings.Repeat("0123456", n/7+1)[:n])
	}
	text := []byte(strings.Join(lines, "\n"))
	for _, step := range []int{1000, maxFrame, len(text)} {
		w, client := socketPair(t)
		written := make(chan error, 1)
		go func() {
			var errs []error
			for part := range slices.Chunk(text, step) {
				_, err := w.Write(part)
				errs = append(errs, err)
			}
			w.flush()
			written <- errors.Join(errs...)
		}()
		for i, want := range lines {
			_, got, err := client.Read(t.Context())
			require.NoError(t, err)
			require.True(t, want == string(got), "line %d in steps of %d", i, step)
		}
		require.NoError(t, <-written)
	}
}

func TestSocketWriter_AnswersAPingWithinALongLine(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	w, client := socketPair(t)
	begun, written := make(chan struct{}), make(chan error, 1)
	go func() {
		_, err := w.Write([]byte(strings.Repeat("x", 2*maxFrame)))
		<-begun
		err = errors.Join(err, client.Ping(ctx))
		w.flush()
		written <- err
	}()
	_, message, err := client.Reader(ctx)
	close(begun)
	require.NoError(t, err, "the message begins before the line ends")
	n, err := io.Copy(io.Discard, message)
	require.NoError(t, errors.Join(err, <-written))
	require.EqualValues(t, 2*maxFrame, n)
}
