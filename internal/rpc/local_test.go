package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// localDoor serves a harness with f as its web handler.
func localDoor(t *testing.T, f http.HandlerFunc, change ...func(*Options)) *harness {
	return start(t, append(change, func(o *Options) {
		o.Web = f
		o.Methods = append(o.Methods, Method{Path: "/test.S/Whole", Stream: func(_ context.Context, s *Stream) error {
			return s.SendSized(1_000_000, func(w *SizedWriter) error {
				_, err := w.Write(bytes.Repeat([]byte("s"), 1_000_000))
				return err
			})
		}}, Method{Path: "/test.S/Forever", Stream: func(ctx context.Context, s *Stream) error {
			<-ctx.Done()
			return ctx.Err()
		}})
	})...)
}

// whole makes one call with one request and returns all replies.
func whole(r *http.Request, path, request string, md ...Field) ([]string, error) {
	l, err := Local(r, path, md)
	if err != nil {
		return nil, err
	}
	defer l.Close()
	if err := l.Send([]byte(request)); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	l.CloseSend()
	var replies []string
	for {
		m, err := l.Recv(upTo1MB)
		if errors.Is(err, io.EOF) {
			return replies, nil
		}
		if err != nil {
			return replies, err
		}
		replies = append(replies, string(m))
	}
}

func upTo1MB(size int) error {
	if size > 1<<20 {
		return status.Error(codes.ResourceExhausted, "too large")
	}
	return nil
}

func TestLocalCalls(t *testing.T) {
	var h *harness
	done := make(chan struct{}, 100)
	h = localDoor(t, func(w http.ResponseWriter, r *http.Request) {
		defer func() { done <- struct{}{} }()
		want := func(path, request string, md []Field, replies int, total int, code codes.Code) {
			t.Helper()
			got, err := whole(r, path, request, md...)
			n := 0
			for _, m := range got {
				n += len(m)
			}
			if status.Code(err) != code || len(got) != replies || n != total {
				t.Errorf("%s: %d replies of %d bytes, %v", path, len(got), n, err)
			}
		}
		want("/test.S/Echo", "hello", nil, 1, 5, codes.OK)
		want("/test.S/Echo", "", nil, 1, 0, codes.OK)
		want("/test.S/Size", "500000", nil, 1, 500000, codes.OK)
		want("/test.S/Meta", "", []Field{{"x-text", "abc"}, {"x-raw-bin", "AAE"}}, 1, 6, codes.OK)
		want("/test.S/Fail", "", nil, 0, 0, codes.NotFound)
		want("/test.S/Nothing", "", nil, 0, 0, codes.Unimplemented)
		want("/test.S/Bidi", "one", nil, 1, 3, codes.OK)
		want("/test.S/Pour", "100 10000", nil, 100, 1_000_000, codes.OK)
		want("/test.S/Whole", "", nil, 1, 1_000_000, codes.OK)
		want("/test.S/Size", "2000000", nil, 0, 0, codes.ResourceExhausted)                  // more than Recv accepts
		want("/test.S/Echo", strings.Repeat("x", 3<<20), nil, 0, 0, codes.ResourceExhausted) // more than Limits.MaxMessage

		// A reply from another goroutine.
		go func() {
			k := <-h.kept
			if k.Conn().RemoteAddr().String() != r.RemoteAddr || k.Conn().TLS() != nil {
				t.Error(k.Conn().RemoteAddr())
			}
			var b Batch
			b.Reply(k, rawMessage("late"))
			b.Flush()
		}()
		want("/test.S/Keep", "", nil, 1, 4, codes.OK)

		// The server ends calls after their deadline.
		var expired *Call
		for timeout := 500 * time.Millisecond; expired == nil; timeout *= 2 {
			if timeout > time.Minute {
				t.Error("calls with a deadline do not arrive")
				return
			}
			ctx, cancel := context.WithTimeout(r.Context(), timeout)
			_, err := whole(r.WithContext(ctx), "/test.S/Keep", "")
			cancel()
			if status.Code(err) != codes.DeadlineExceeded {
				t.Error(err)
				return
			}
			select {
			case expired = <-h.kept:
			default: // the deadline has passed before the method was called
			}
		}
		if expired.Context().Err() == nil {
			t.Error("the call that expired is not over")
		}
		// The end of the request ends the call.
		ctx, cancel := context.WithCancel(r.Context())
		go func() {
			k := <-h.kept
			cancel()
			<-k.Context().Done()
			k.Reply(rawMessage("too late"))
		}()
		if _, err := whole(r.WithContext(ctx), "/test.S/Keep", ""); status.Code(err) != codes.Canceled {
			t.Error(err)
		}
		// A client that does not read blocks the method, and uses no memory.
		l, err := Local(r, "/test.S/Pour", nil)
		if err != nil {
			t.Error(err)
			return
		}
		l.Send([]byte("1000000 10000"))
		if _, err := l.Recv(upTo1MB); err != nil {
			t.Error(err)
		}
		queued := func() int { l.c.mu.Lock(); defer l.c.mu.Unlock(); return l.call.queued }
		eventually(t, "a full queue", func() bool { return queued() > h.limits.StreamBuffer })
		if n := queued(); n > h.limits.StreamBuffer+2*10005 {
			t.Error(n)
		}
		l.Close()
	})
	res, err := http.Get("http://" + h.addr + "/")
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	<-done
	eventually(t, "every call is counted as handled", func() bool {
		for _, m := range h.Stats().Methods {
			var handled uint64
			for _, n := range m.Handled {
				handled += n
			}
			if handled != m.Started || m.Path == "/test.S/Echo" && (m.Started != 3 || m.ReceivedMsgs != 2 || m.SentMsgs != 2) {
				return false
			}
		}
		return h.Stats().Unknown == 0 && len(h.mu.locals) == 0
	})
}

// The handler has succeeded, but the deadline passes before its last message is read.
func TestLocalCall_FailsIfItsDeadlineDropsMessages(t *testing.T) {
	ended := make(chan error, 1)
	h := localDoor(t, func(_ http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), 200*time.Millisecond)
		defer cancel()
		l, err := Local(r.WithContext(ctx), "/test.S/Short", nil)
		if err == nil {
			defer l.Close()
			_ = l.Send(nil) // Recv returns the error, too
			l.CloseSend()
			assert.Eventually(t, func() bool { l.c.mu.Lock(); defer l.c.mu.Unlock(); return l.call.closed }, time.Minute, time.Millisecond)
			_, err = l.Recv(upTo1MB)
		}
		ended <- err
	}, func(o *Options) {
		o.Methods = append(o.Methods, Method{Path: "/test.S/Short", Stream: func(_ context.Context, s *Stream) error {
			return s.SendSized(1, func(w *SizedWriter) error {
				_, err := w.Write([]byte("s"))
				return err
			})
		}})
	})
	res, err := http.Get("http://" + h.addr + "/")
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	if err := <-ended; status.Code(err) != codes.DeadlineExceeded {
		t.Error(err)
	}
}

// The request may arrive long after the call has begun. A handler measures its own time limits from StartTime.
func TestLocalCall_StartsWithItsRequest(t *testing.T) {
	sent, started := make(chan time.Duration, 1), make(chan time.Duration, 1)
	h := localDoor(t, func(_ http.ResponseWriter, r *http.Request) {
		l, err := Local(r, "/test.S/Start", nil)
		if !assert.NoError(t, err) {
			return
		}
		defer l.Close()
		for l.call.Now() == l.call.StartTime() {
			runtime.Gosched()
		}
		sent <- l.call.Now()
		assert.NoError(t, l.Send(nil))
		l.CloseSend()
	}, func(o *Options) {
		o.Methods = append(o.Methods, Method{Path: "/test.S/Start", Inline: func(c *Call) {
			started <- c.StartTime()
			c.Fail(codes.Aborted, "no reply")
		}})
	})
	res, err := http.Get("http://" + h.addr + "/")
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	assert.LessOrEqual(t, <-sent, <-started)
}

func TestLocalCallsEndWithTheServer(t *testing.T) {
	began, ended := make(chan struct{}), make(chan error, 1)
	h := localDoor(t, func(w http.ResponseWriter, r *http.Request) {
		close(began)
		_, err := whole(r, "/test.S/Forever", "")
		ended <- err
	})
	go func() {
		if res, err := http.Get("http://" + h.addr + "/"); err == nil {
			res.Body.Close()
		}
	}()
	<-began
	eventually(t, "the call runs", func() bool { h.mu.Lock(); defer h.mu.Unlock(); return len(h.mu.locals) == 1 })
	within(t, "Close", func() { h.Close() })
	if err := <-ended; status.Code(err) != codes.Canceled {
		t.Error(err)
	}
	_, err := Local(httptest.NewRequest("GET", "/", nil), "/test.S/Echo", nil)
	if err == nil || !strings.Contains(fmt.Sprint(err), "not served by") {
		t.Error(err)
	}
}

// The client keeps its connection, but opens no window. The handler may hold much memory while it waits.
func TestWeb_ResponseThatIsNotReadIsReset(t *testing.T) {
	written := make(chan error, 1)
	h := localDoor(t, func(w http.ResponseWriter, _ *http.Request) {
		_, err := w.Write(make([]byte, 1<<20))
		written <- err
	}, func(o *Options) { o.Limits.WriteStall = 50 * time.Millisecond })
	p := rawDial(t, h, window(0))
	for _, f := range [][2]string{{":method", "GET"}, {":scheme", "http"}, {":path", "/large"}, {":authority", "x"}} {
		p.he.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]})
	}
	p.fr.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: p.hb.Bytes(), EndHeaders: true, EndStream: true})
	p.push()
	eventually(t, "the write ends", func() bool { return len(written) == 1 })
	if err := <-written; err == nil || h.Stats().Connections != 1 {
		t.Fatalf("the write has returned %v, with %d connections", err, h.Stats().Connections)
	}
}

func TestLocalCall_FailsIfACancellationDropsMessages(t *testing.T) {
	h := start(t)
	r := httptest.NewRequestWithContext(context.WithValue(t.Context(), serverKey{}, h.Server), http.MethodPost, "/", nil)
	for read, want := range []error{status.Error(codes.Canceled, "context canceled"), io.EOF} {
		l, err := Local(r, "/test.S/Echo", nil)
		if err != nil {
			t.Fatal(err)
		}
		assert.NoError(t, l.Send([]byte("hello")))
		l.CloseSend()
		for range read {
			_, err = l.Recv(upTo1MB)
			assert.NoError(t, err)
		}
		l.Cancel()
		_, err = l.Recv(upTo1MB)
		assert.ErrorIs(t, err, want, "after %d replies", read)
		l.Close()
	}
}
