package caller

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/internal/rpc"
	"etcd.alt/test/member"
)

// answer is the result of a call.
type answer struct {
	message string
	err     *status.Status
}

func (c *testCall) Answered(_ *rpc.Batch, message []byte, err *status.Status) {
	c.done <- answer{string(message), err}
}
func (c *testCall) ReserveReply(size int) bool {
	select {
	case c.asked <- size:
	default:
	}
	return !c.full
}

// testCall is an Answerer.
type testCall struct {
	done  chan answer
	asked chan int // sizes of large answers
	full  bool     // it has no room for these
}

func newCall() *testCall { return &testCall{done: make(chan answer, 2), asked: make(chan int, 2)} }

func (c *testCall) wait(t *testing.T) answer {
	t.Helper()
	select {
	case a := <-c.done:
		return a
	case <-time.After(time.Minute):
		require.FailNow(t, "no answer")
		return answer{}
	}
}

// text is a message of bytes.
type text []byte

func (m text) SizeVT() int { return len(m) }
func (m text) MarshalToSizedBufferVT(b []byte) (int, error) {
	return copy(b[len(b)-len(m):], m), nil
}

func ours(t *testing.T) (address string, stop func()) {
	t.Helper()
	return serve(t, nil)
}

// serve runs a server of package rpc, over TLS if config is set.
func serve(t *testing.T, config *tls.Config) (address string, stop func()) {
	t.Helper()
	s, err := rpc.NewServer(rpc.Options{Methods: []rpc.Method{
		{Path: "/test.S/Echo", Inline: func(c *rpc.Call) {
			if token, _ := c.Metadata("token"); token != "" {
				c.Reply(text(token))
				return
			}
			c.Reply(text(c.Payload()))
		}},
		{Path: "/test.S/Fail", Inline: func(c *rpc.Call) { c.Fail(codes.NotFound, "100% gone: ü") }},
		{Path: "/test.S/Large", Inline: func(c *rpc.Call) { c.Reply(text(bytes.Repeat([]byte("l"), 3_000_000))) }},
		{Path: "/test.S/Never", Inline: func(c *rpc.Call) { c.Keep() }},
	}})
	require.NoError(t, err)
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	if config != nil {
		l = tls.NewListener(l, config)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	stop = func() { s.Close() }
	t.Cleanup(func() {
		stop()
		<-served
	})
	return l.Addr().String(), stop
}

// bytesCodec passes messages to and from grpc-go's server as bytes.
type bytesCodec struct{}

func (bytesCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(*v.(*[]byte))}, nil
}
func (bytesCodec) Unmarshal(data mem.BufferSlice, v any) error {
	*v.(*[]byte) = data.Materialize()
	return nil
}
func (bytesCodec) Name() string { return "bytes" }

var _ encoding.CodecV2 = bytesCodec{}

// theirs runs the same server with grpc-go.
func theirs(t *testing.T) (address string, stop func()) {
	t.Helper()
	s := grpc.NewServer(grpc.ForceServerCodecV2(bytesCodec{}), grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		var request []byte
		if err := stream.RecvMsg(&request); err != nil {
			return err
		}
		method, _ := grpc.MethodFromServerStream(stream)
		switch md, _ := metadata.FromIncomingContext(stream.Context()); {
		case method == "/test.S/Fail":
			return status.Error(codes.NotFound, "100% gone: ü")
		case method == "/test.S/Large":
			request = bytes.Repeat([]byte("l"), 3_000_000)
		case method == "/test.S/Never":
			<-stream.Context().Done()
			return stream.Context().Err()
		case method == "/test.S/Authority":
			request = []byte(md.Get(":authority")[0])
		case len(md.Get("token")) > 0:
			request = []byte(md.Get("token")[0])
		}
		return stream.SendMsg(&request)
	}))
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	t.Cleanup(func() {
		s.Stop()
		<-served
	})
	return l.Addr().String(), s.Stop
}

func open(t *testing.T, addresses ...string) *Set {
	t.Helper()
	return openOver(t, nil, addresses...)
}

func openOver(t *testing.T, config func() *tls.Config, addresses ...string) *Set {
	t.Helper()
	s := New(config, Keepalive{}, zap.NewNop())
	t.Cleanup(s.Close)
	var all []Target
	for _, a := range addresses {
		all = append(all, Target{Address: a, Name: a})
	}
	s.SetTargets(all)
	require.Eventually(t, func() bool { return len(*s.ready.Load()) == len(addresses) }, time.Minute, time.Millisecond)
	return s
}

// send sends a request at once.
func send(s *Set, block, message []byte, a Answerer) bool {
	defer s.Flush()
	return s.Send(s.NextTurn(), block, message, a)
}

func block(method string, md map[string][]string) []byte {
	return HeaderBlock(false, "/test.S/"+method, md)
}

func TestSet_Calls(t *testing.T) {
	for name, serve := range map[string]func(*testing.T) (string, func()){"rpc": ours, "grpc-go": theirs} {
		t.Run(name, func(t *testing.T) {
			address, stop := serve(t)
			s := open(t, address)
			ask := func(block []byte, message string) answer {
				t.Helper()
				c := newCall()
				require.True(t, send(s, block, []byte(message), c))
				return c.wait(t)
			}
			echo := block("Echo", nil)
			for _, message := range []string{"", "hello", strings.Repeat("x", 50_000)} {
				got := ask(echo, message)
				require.Nil(t, got.err)
				require.True(t, got.message == message)
			}
			require.Equal(t, "t", ask(block("Echo", map[string][]string{"token": {"t"}}), "x").message)
			failed := ask(block("Fail", nil), "x").err
			require.Equal(t, codes.NotFound, failed.Code())
			require.Equal(t, "100% gone: ü", failed.Message())
			if name == "rpc" {
				require.Equal(t, codes.Unimplemented, ask(block("Absent", nil), "x").err.Code())
				require.False(t, send(s, echo, make([]byte, defaultWindow), newCall()), "more than a window")
			}

			var tasks sync.WaitGroup
			for i := range 20 {
				tasks.Go(func() {
					for j := range 50 {
						want, c := fmt.Sprint(i, j), newCall()
						for !send(s, echo, []byte(want), c) {
							time.Sleep(time.Millisecond) // the server's window is used up
						}
						if got := <-c.done; got.message != want || got.err != nil {
							t.Errorf("%q: %v", want, got)
						}
					}
				})
			}
			tasks.Wait()

			never := newCall()
			require.True(t, send(s, block("Never", nil), nil, never))
			stop()
			require.NotEqual(t, codes.OK, never.wait(t).err.Code())
			require.Eventually(t, func() bool { return !send(s, echo, nil, newCall()) }, time.Minute, time.Millisecond)
		})
	}
}

func TestSet_CallsOverTLS(t *testing.T) {
	ca := member.NewAuthority(t, "ca")
	cert, key := ca.Issue("server")
	pair, err := tls.LoadX509KeyPair(cert, key)
	require.NoError(t, err)
	address, _ := serve(t, &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2"}})
	s := openOver(t, func() *tls.Config { return ca.Client("", "") }, address)
	for _, message := range []string{"hello", strings.Repeat("x", 60_000)} {
		c := newCall()
		require.True(t, send(s, block("Echo", nil), []byte(message), c))
		require.True(t, c.wait(t).message == message)
	}

	other := New(func() *tls.Config { return member.NewAuthority(t, "other").Client("", "") }, Keepalive{}, zap.NewNop())
	defer other.Close()
	nc, err := other.dial(t.Context(), Target{address, address})
	require.Nil(t, nc)
	require.ErrorContains(t, err, "certificate")
}

func TestSet_ALargeAnswerNeedsRoom(t *testing.T) {
	address, _ := ours(t)
	s := open(t, address)
	for range 5 {
		full := newCall()
		full.full = true
		require.True(t, send(s, block("Large", nil), nil, full))
		require.Equal(t, 3_000_000, <-full.asked)
		taken := newCall()
		require.True(t, send(s, block("Large", nil), nil, taken))
		require.Len(t, taken.wait(t).message, 3_000_000, "the other one does not hold it up")
		require.Empty(t, full.done)
	}
}

// leavingCall has room for a large answer only at first.
type leavingCall struct{ *testCall }

func (c leavingCall) ReserveReply(size int) bool {
	defer func() { c.full = true }()
	return c.testCall.ReserveReply(size)
}

func TestSet_CancelsALargeAnswerThatIsNoLongerWanted(t *testing.T) {
	address, _ := ours(t)
	s := open(t, address)
	leaving := leavingCall{newCall()}
	require.True(t, send(s, block("Large", nil), nil, leaving))
	for range 2 {
		select {
		case <-leaving.asked:
		case <-leaving.done:
			t.Fatal("the whole answer was received")
		}
	}
	next := newCall()
	require.True(t, send(s, block("Large", nil), nil, next))
	require.Len(t, next.wait(t).message, 3_000_000)
	s.Close()
	require.Empty(t, leaving.done)
}

func TestSet_TakesTurnsAndLeavesOutDeadServers(t *testing.T) {
	a, stop := ours(t)
	b, _ := ours(t)
	s := open(t, a, b)
	echo := block("Echo", nil)
	stop()
	require.Eventually(t, func() bool { return len(*s.ready.Load()) == 1 }, time.Minute, time.Millisecond)
	for range 10 {
		c := newCall()
		require.True(t, send(s, echo, []byte("x"), c))
		require.Equal(t, "x", c.wait(t).message)
	}
	s.SetTargets(nil)
	require.Eventually(t, func() bool { return !send(s, echo, nil, newCall()) }, time.Minute, time.Millisecond)
}

func TestSet_LeavesOutAServerThatDoesNotAnswer(t *testing.T) {
	a, _ := ours(t)
	b, _ := ours(t)
	s := open(t, a, b)
	require.True(t, send(s, block("Never", nil), nil, newCall()))
	isStuck := func() bool { return slices.ContainsFunc(*s.ready.Load(), (*conn).isStuck) }
	require.Eventually(t, isStuck, time.Minute, 10*time.Millisecond)
	for range 10 {
		c := newCall()
		require.True(t, send(s, block("Echo", nil), []byte("x"), c))
		require.Equal(t, "x", c.wait(t).message)
	}
	require.True(t, isStuck(), "the server got none of these calls")
}

func TestSet_SendsTheNameOfEachServer(t *testing.T) {
	a, _ := theirs(t)
	b, _ := theirs(t)
	s := open(t, a, b)
	var names []string
	for range 2 {
		c := newCall()
		require.True(t, send(s, block("Authority", nil), nil, c))
		names = append(names, c.wait(t).message)
	}
	require.ElementsMatch(t, []string{a, b}, names)
}

func TestSet_ARemovedServerAnswersItsOpenCalls(t *testing.T) {
	address, _ := ours(t)
	s := open(t, address)
	echo, never := newCall(), newCall()
	require.True(t, s.Send(s.NextTurn(), block("Never", nil), nil, never))
	require.True(t, s.Send(s.NextTurn(), block("Echo", nil), []byte("x"), echo))
	s.SetTargets(nil)
	require.Equal(t, answer{message: "x"}, echo.wait(t))
	s.Close()
	require.Equal(t, codes.Unavailable, never.wait(t).err.Code())
}

func TestConn_EndsIfTheServerStaysSilent(t *testing.T) {
	require.Equal(t, 121*time.Second, lifetime(t, Keepalive{Time: time.Minute, Timeout: time.Second}))
	require.Equal(t, 62*time.Second, lifetime(t, Keepalive{Time: time.Second, Timeout: time.Minute}))
	require.Equal(t, time.Hour+drainTimeout, lifetime(t, Keepalive{}))
}

// A load balancer may accept a connection for a server that hangs. Such a connection never gets a call.
func TestConn_EndsIfTheServerSendsNoSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		go io.Copy(io.Discard, server)
		began := time.Now()
		listed, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		err := newConn(client, "test", func(*conn, bool) {}).serve(Keepalive{Time: 10 * time.Second, Timeout: 20 * time.Second}, listed.Done())
		require.Equal(t, 30*time.Second, time.Since(began))
		require.ErrorIs(t, err, errSilent)
	})
}

// lifetime returns how long a connection with an open call lasts. Its server answers only one ping, and is removed
// after an hour.
func lifetime(t *testing.T, k Keepalive) (lasted time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		c := newConn(client, "test", func(*conn, bool) {})
		require.True(t, c.send(block("Never", nil), nil, newCall()))
		go func() {
			io.CopyN(io.Discard, server, int64(len(http2.ClientPreface)))
			frames := http2.NewFramer(server, server)
			answerOnce := sync.OnceFunc(func() { frames.WritePing(true, [8]byte{}) })
			for f, err := frames.ReadFrame(); err == nil; f, err = frames.ReadFrame() {
				if f.Header().Type == http2.FramePing {
					answerOnce()
				}
			}
		}()
		began := time.Now()
		listed, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		require.ErrorIs(t, c.serve(k, listed.Done()), errSilent)
		lasted = time.Since(began)
	})
	return lasted
}

// TestConn_AnswersOnceWhateverTheServerSends has servers that send frames in any order, with any content.
func TestConn_AnswersOnceWhateverTheServerSends(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pieces := []string{plainHeaders, plainTrailers, "\x00\x00\x00\x00\x01x", "\x00\xff\xff\xff\xff", "\x01\x00\x00\x00\x00", "\x00\x00\x00\x00", "", "\x82\xff", "12345678"}
	for range 200 {
		sent := appendFrame(nil, 0, http2.FrameSettings, 0, 0)
		for range random.IntN(8) {
			payload := pieces[random.IntN(len(pieces))]
			sent = appendFrame(sent, len(payload), http2.FrameType(random.IntN(11)), http2.Flags(random.IntN(16)), uint32(random.IntN(4)))
			sent = append(sent, payload...)
		}
		one := callAnsweredBy(t, sent)
		require.Len(t, one.done, 1, "%q", sent)
	}
}

// Copies of a growing answer delay all other calls of the connection.
func TestConn_AllocatesLittleMoreThanAnAnswerNeeds(t *testing.T) {
	const size = 8 << 20
	for announced, most := range map[uint32]uint64{
		size:    size + size/4 + size, // testCall makes a copy
		1 << 30: 10 * size,
	} {
		sent := appendFrame(nil, 0, http2.FrameSettings, 0, 0)
		for data := range slices.Chunk(append(binary.BigEndian.AppendUint32([]byte{0}, announced), make([]byte, size)...), maxFrame) {
			sent = append(appendFrame(sent, len(data), http2.FrameData, 0, 1), data...)
		}
		sent = append(appendFrame(sent, len(plainTrailers), http2.FrameHeaders, http2.FlagHeadersEndHeaders|http2.FlagHeadersEndStream, 1), plainTrailers...)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := callAnsweredBy(t, sent).wait(t)
		runtime.ReadMemStats(&after)
		require.Equal(t, announced == size, len(got.message) == size)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, most, "%d bytes were announced", announced)
	}
}

// A load balancer without a member answers with an HTML page.
func TestConn_AnErrorPageIsUnavailable(t *testing.T) {
	const headers, page = "\x08\x03502", "<html>Bad Gateway</html>"
	sent := appendFrame(nil, 0, http2.FrameSettings, 0, 0)
	sent = append(appendFrame(sent, len(headers), http2.FrameHeaders, http2.FlagHeadersEndHeaders, 1), headers...)
	sent = append(appendFrame(sent, len(page), http2.FrameData, http2.FlagDataEndStream, 1), page...)
	one := callAnsweredBy(t, sent)
	st := one.wait(t).err
	require.Equal(t, codes.Unavailable, st.Code())
	require.Contains(t, st.Message(), "502")
	require.Empty(t, one.asked)
}

func TestConn_ConfirmsASmallerHeaderTable(t *testing.T) {
	client, server := net.Pipe()
	c := newConn(client, "test", func(*conn, bool) {})
	var running sync.WaitGroup
	defer running.Wait()
	defer server.Close()
	running.Go(func() { _ = c.serve(Keepalive{}, nil) })
	frames := http2.NewFramer(server, server)
	running.Go(func() { _ = frames.WriteSettings(http2.Setting{ID: http2.SettingHeaderTableSize}) })
	_, err := io.ReadFull(server, make([]byte, len(http2.ClientPreface)))
	require.NoError(t, err)
	echo := block("Echo", nil)
	for want := [][]byte{slices.Concat([]byte{emptyTable}, c.authority, echo), slices.Concat(c.authority, echo)}; len(want) > 0; {
		f, err := frames.ReadFrame()
		require.NoError(t, err)
		switch f := f.(type) {
		case *http2.SettingsFrame:
			if f.IsAck() {
				require.True(t, c.send(echo, nil, newCall()))
				require.True(t, c.send(echo, nil, newCall()))
				running.Go(c.flush)
			}
		case *http2.HeadersFrame:
			require.Equal(t, want[0], f.HeaderBlockFragment())
			want = want[1:]
		}
	}
}

// callAnsweredBy makes a call to a server that sends the bytes and closes the connection.
func callAnsweredBy(t *testing.T, sent []byte) *testCall {
	t.Helper()
	client, server := net.Pipe()
	c := newConn(client, "test", func(*conn, bool) {})
	one := newCall()
	require.True(t, c.send(block("Echo", nil), []byte("x"), one))
	go io.Copy(io.Discard, server)
	go func() {
		server.Write(sent)
		server.Close()
	}()
	require.Error(t, c.serve(Keepalive{}, nil))
	return one
}
