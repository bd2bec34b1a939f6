package rpc

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"

	"etcd.alt/internal/socket"
)

type protocol int

const (
	protoNone protocol = iota // no input, or an unknown protocol
	protoH1
	protoH2
)

// handshake determines the protocol of a new connection: from TLS's ALPN, or else from the
// first bytes. The bytes that it reads remain in br.
func (s *Server) handshake(nc net.Conn, br *bufio.Reader) (protocol, *tls.ConnectionState) {
	var state *tls.ConnectionState
	if t, ok := nc.(*tls.Conn); ok {
		ctx, cancel := context.WithTimeout(context.Background(), s.limits.HandshakeTimeout)
		defer cancel()
		if err := t.HandshakeContext(ctx); err != nil {
			if !s.stopping() {
				s.refused(nc.RemoteAddr(), t.ConnectionState().ServerName, err)
			}
			return protoNone, nil
		}
		st := t.ConnectionState()
		state = &st
		switch st.NegotiatedProtocol {
		case "h2":
			return protoH2, state
		case "http/1.1":
			return protoH1, state
		}
	}
	for n := 1; n <= len(http2.ClientPreface); n++ {
		b, err := br.Peek(n)
		if err != nil {
			return protoNone, state
		}
		// An HTTP/1 request differs from the preface within its first few bytes.
		if string(b) != http2.ClientPreface[:n] {
			spoken := protoNone
			if b[0] >= ' ' { // binary input, such as TLS on a plain listener, may never contain a newline
				spoken, err = sniffH1(br)
			}
			if spoken == protoNone && err == nil {
				s.refused(nc.RemoteAddr(), "", errNoHTTP)
			}
			return spoken, state
		}
	}
	return protoH2, state
}

// sniffH1 looks for an HTTP/1 version in the first line. Input in any other protocol, such as a
// broken HTTP/2 preface, gets no answer. An error means that reading failed before the end of the
// line.
func sniffH1(br *bufio.Reader) (protocol, error) {
	for {
		b, _ := br.Peek(br.Buffered())
		if line, _, ok := bytes.Cut(b, []byte{'\n'}); ok {
			if bytes.Contains(line, []byte(" HTTP/1.")) {
				return protoH1, nil
			}
			return protoNone, nil
		}
		switch _, err := br.Peek(len(b) + 1); {
		case errors.Is(err, bufio.ErrBufferFull):
			return protoH1, nil // a long path; no other protocol has such a line
		case err != nil:
			return protoNone, err
		}
	}
}

// webServer serves Options.Web: HTTP/1.1 through net/http, HTTP/2 through an adapter.
type webServer struct {
	s       *Server
	handler http.Handler
	h1      *http.Server
	conns   chan net.Conn // from hand to Accept
	closed  chan struct{}
	once    sync.Once
}

type h1Key struct{}

func newWebServer(s *Server, h http.Handler) *webServer {
	w := &webServer{s: s, handler: h, conns: make(chan net.Conn), closed: make(chan struct{})}
	w.h1 = &http.Server{
		Handler:             http.HandlerFunc(w.serveH1),
		ReadHeaderTimeout:   s.limits.HandshakeTimeout,
		IdleTimeout:         s.limits.IdleTimeout,
		MaxHeaderBytes:      s.limits.HeaderListBytes,
		MaxHeaderValueCount: s.limits.HeaderListBytes / 32, // as many fields as HTTP/2 allows
		ErrorLog:            log.New(io.Discard, "", 0),
		BaseContext:         func(net.Listener) context.Context { return context.WithValue(context.Background(), serverKey{}, s) },
		ConnContext:         func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, h1Key{}, c) },
	}
	s.wg.Add(1)
	go w.routineH1()
	return w
}

// routineH1 serves the HTTP/1.1 connections that webServer.hand passes to it. It ends after close
// or drain.
func (w *webServer) routineH1() {
	defer w.s.wg.Done()
	w.h1.Serve(w)
}

// serveH1 calls Web for HTTP/1.1. Server.Close waits for the handler, which sees the TLS state.
func (w *webServer) serveH1(rw http.ResponseWriter, r *http.Request) {
	w.s.mu.Lock()
	if w.s.mu.closed { // Close may have returned, or may not have closed the connection yet
		w.s.mu.Unlock()
		http.Error(rw, ErrServerClosed.Error(), http.StatusServiceUnavailable)
		return
	}
	w.s.wg.Add(1)
	w.s.mu.Unlock()
	defer w.s.wg.Done()
	if c, ok := r.Context().Value(h1Key{}).(*h1Conn); ok {
		r.TLS = c.state
	}
	w.handler.ServeHTTP(rw, r)
}

// hand passes a connection to net/http, which closes it. It returns false if the server is
// stopping.
func (w *webServer) hand(nc net.Conn, br *bufio.Reader, state *tls.ConnectionState) bool {
	nc.SetDeadline(time.Time{})
	c := &h1Conn{Conn: nc, br: br, state: state, s: w.s, out: socket.Patient(nc, w.s.limits.WriteStall)}
	w.s.mu.Lock()
	if w.s.mu.closed || w.s.mu.draining {
		w.s.mu.Unlock()
		return false
	}
	w.s.mu.pending[nc] = false
	w.s.mu.Unlock()
	w.s.wg.Add(1)
	select {
	case w.conns <- c:
		return true
	case <-w.closed:
		w.s.wg.Done()
		return false
	}
}

// Accept, Close and Addr make w the listener of its http.Server.
func (w *webServer) Accept() (net.Conn, error) {
	select {
	case c := <-w.conns:
		return c, nil
	case <-w.closed:
		return nil, net.ErrClosed
	}
}

func (w *webServer) Close() error {
	w.once.Do(func() { close(w.closed) })
	return nil
}

func (w *webServer) Addr() net.Addr { return &net.TCPAddr{} }

func (w *webServer) drain(ctx context.Context) { w.h1.Shutdown(ctx) }
func (w *webServer) close()                    { w.h1.Close() }

// h1Conn is a connection after its first bytes were read to determine the protocol.
type h1Conn struct {
	net.Conn
	br    *bufio.Reader
	state *tls.ConnectionState
	s     *Server
	once  sync.Once

	writing sync.Mutex // guards out
	out     io.Writer
}

func (c *h1Conn) Read(p []byte) (int, error) {
	if n := c.br.Buffered(); n > 0 {
		return c.br.Read(p[:min(n, len(p))])
	}
	return c.Conn.Read(p)
}

// Write fails, and closes the socket, if the client reads nothing for WriteStall.
func (c *h1Conn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	n, err := c.out.Write(p)
	if err != nil {
		rawClose(c.Conn)
		c.s.reportUnresponsive(c.RemoteAddr(), c.s.stalled(err))
	}
	return n, err
}

// Close interrupts a running Write. In that case it skips the close_notify of TLS, which would wait behind the write.
func (c *h1Conn) Close() (err error) {
	if c.writing.TryLock() {
		err = c.Conn.Close()
		c.writing.Unlock()
	} else {
		rawClose(c.Conn)
	}
	c.once.Do(func() {
		c.s.forget(c.Conn, nil)
		c.s.wg.Done()
	})
	return err
}

// serveH2 serves an HTTP/2 request that is not gRPC. Its handler starts when there is room for
// a reply, as with a gRPC call.
func (w *webServer) serveH2(call *Call) {
	c := call.conn
	call.kept = true
	u, err := url.ParseRequestURI(call.h.path)
	c.mu.Lock()
	if err != nil {
		c.resetLocked(call, http2.ErrCodeProtocol, codes.Internal)
		c.mu.Unlock()
		return
	}
	call.recvable, call.sendable = sync.NewCond(&c.mu), sync.NewCond(&c.mu)
	call.oneReply = true
	if call.remoteEnded {
		call.inboxEnd = io.EOF
	}
	c.mu.Unlock()
	start := func() {
		w.s.wg.Add(1)
		go w.routineWeb(call, u)
	}
	if call.ReserveReply(0, start) {
		start()
	}
}

// Waited returns the time since the header of an HTTP/2 request arrived, which includes its wait for room for a reply.
// It returns 0 for HTTP/1.1, where the handler starts at once.
func Waited(r *http.Request) time.Duration {
	call, ok := r.Context().Value(callKey{}).(*Call)
	if !ok {
		return 0
	}
	return time.Duration(call.conn.s.now() - call.began)
}

// Accepting returns a context that ends when StopAccepting is called on the server that has received r.
func Accepting(r *http.Request) context.Context {
	if s, ok := r.Context().Value(serverKey{}).(*Server); ok {
		return s.accepting
	}
	return context.Background()
}

// request creates the http.Request of a call.
func (w *webServer) request(call *Call, u *url.URL) *http.Request {
	c, h, body := call.conn, call.h, &webBody{call: call}
	r := &http.Request{
		Method: h.method, URL: u, Proto: "HTTP/2.0", ProtoMajor: 2, Header: http.Header{}, Host: h.authority,
		RequestURI: h.path, RemoteAddr: c.nc.RemoteAddr().String(), TLS: c.tls, ContentLength: h.contentLength, Body: body,
	}
	var cookies []string
	for _, f := range h.fields {
		switch {
		case f.Name == "cookie":
			cookies = append(cookies, f.Value)
		case f.Name == "host" && r.Host == "":
			r.Host = f.Value
		case f.Name == "expect" && strings.EqualFold(f.Value, "100-continue"):
			body.expectsContinue = true
		default:
			r.Header.Add(f.Name, f.Value)
		}
	}
	if len(cookies) > 0 {
		r.Header.Set("Cookie", strings.Join(cookies, "; "))
	}
	c.mu.Lock()
	if call.inboxEnd != nil && len(call.inbox) == 0 && !call.closed { // a closed call has lost its body
		r.ContentLength, r.Body = 0, http.NoBody
	}
	c.mu.Unlock()
	return r.WithContext(context.WithValue(context.WithValue(call.Context(), serverKey{}, w.s), callKey{}, call))
}

// routineWeb runs Web for one HTTP/2 request. As in net/http, a panic of the handler ends only
// its request.
func (w *webServer) routineWeb(call *Call, u *url.URL) {
	defer w.s.wg.Done()
	r := w.request(call, u)
	rw := &webWriter{call: call, header: http.Header{}, head: r.Method == http.MethodHead}
	defer func() {
		if p := recover(); p != nil {
			if p != http.ErrAbortHandler {
				w.s.log.Error("web handler panicked", zap.Any("panic", p))
			}
			c := call.conn
			c.mu.Lock()
			c.resetLocked(call, http2.ErrCodeInternal, codes.Internal)
			c.flushLocked()
			c.mu.Unlock()
		}
	}()
	w.handler.ServeHTTP(rw, r)
	rw.finish()
}

// webData passes DATA of a web request to its handler.
func (c *Conn) webData(call *Call, data []byte, end bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if call.closed {
		c.creditLocked(int64(len(data)))
		return
	}
	if len(data) > 0 {
		call.recvHeld += int64(len(data))
		call.keepBodyLocked(data)
	}
	if end {
		call.inboxEnd = io.EOF
	}
	call.recvable.Signal()
}

// keepBodyLocked queues a piece of the body for its reader. It joins small pieces, so that tiny
// DATA frames do not multiply the memory used.
func (call *Call) keepBodyLocked(data []byte) {
	if n := len(call.inbox); n > 0 {
		if last := &call.inbox[n-1]; len(last.data)+len(data) <= maxFrame {
			last.data = append(last.data, data...)
			last.bytes += int64(len(data))
			return
		}
	}
	call.inbox = append(call.inbox, inMessage{data: append([]byte(nil), data...), bytes: int64(len(data))})
}

// webBody is a request body. Reading it opens the windows again.
type webBody struct {
	call            *Call
	expectsContinue bool // the client may send nothing until it gets the status 100
}

func (b *webBody) Read(p []byte) (int, error) {
	call := b.call
	c := call.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if b.expectsContinue {
		b.expectsContinue = false
		call.continueLocked()
	}
	for len(call.inbox) == 0 && call.inboxEnd == nil && !call.answered && !call.closed {
		call.recvable.Wait()
	}
	switch {
	case call.answered || call.closed:
		return 0, call.endErrLocked()
	case len(call.inbox) == 0:
		return 0, call.inboxEnd
	}
	m := &call.inbox[0]
	n := copy(p, m.data)
	if m.data = m.data[n:]; len(m.data) == 0 {
		call.popLocked()
	}
	return n, nil
}

func (b *webBody) Close() error { return nil }

// continueLocked sends the status 100, unless the request has ended or the response has begun.
func (call *Call) continueLocked() {
	if call.inboxEnd == nil && !call.headersSent && !call.answered && !call.closed {
		call.conn.headersLocked(call.id, appendIndexedField(nil, staticStatus, "100"), false)
		call.conn.flushLocked()
	}
}

// webWriter is the http.ResponseWriter of an HTTP/2 request. It supports http.Flusher, but no
// trailers, hijacking or informational responses.
type webWriter struct {
	call   *Call
	header http.Header
	head   bool
	status int    // 0 if WriteHeader was not called
	sent   bool   // the header block was written
	buf    []byte // body bytes that are not queued yet
}

const webBuffer = 4 << 10 // an unflushed body up to this size gets a content-length automatically

func (w *webWriter) Header() http.Header { return w.header }

func (w *webWriter) WriteHeader(code int) {
	if w.status == 0 && code >= 200 {
		w.status = code
	}
}

func (w *webWriter) bodyless() bool { return w.head || w.status == 204 || w.status == 304 }

func (w *webWriter) Write(p []byte) (int, error) {
	w.WriteHeader(200)
	if w.bodyless() {
		if w.head {
			return len(p), nil
		}
		return 0, http.ErrBodyNotAllowed
	}
	n := 0
	if !w.sent {
		// Buffer at most one frame, however large p is. The loop below sends the rest under flow
		// control.
		n = min(len(p), maxFrame-len(w.buf))
		if w.buf = append(w.buf, p[:n]...); len(w.buf) <= webBuffer {
			return n, nil
		}
		if err := w.push(false); err != nil {
			return n, err
		}
	}
	for n < len(p) {
		k := min(len(p)-n, maxFrame)
		w.buf = append([]byte(nil), p[n:n+k]...)
		if err := w.push(false); err != nil {
			return n, err
		}
		n += k
	}
	return len(p), nil
}

// SetReadDeadline is called by http.ResponseController. It supports only a time in the past:
// pending and later reads of the body then fail instead of blocking.
func (w *webWriter) SetReadDeadline(t time.Time) error {
	if t.IsZero() || time.Until(t) > 0 {
		return http.ErrNotSupported
	}
	call := w.call
	call.conn.mu.Lock()
	defer call.conn.mu.Unlock()
	call.inboxEnd = os.ErrDeadlineExceeded
	call.recvable.Broadcast()
	return nil
}

// Flush sends the body written so far. After the first Flush the response counts as a stream: its
// queue has a limit of its own, and does not block other calls.
func (w *webWriter) Flush() {
	w.WriteHeader(200)
	w.call.streams()
	w.push(false)
}

// EnableFullDuplex is called by http.ResponseController. It marks the response as a stream before the body is read.
func (w *webWriter) EnableFullDuplex() error {
	w.call.streams()
	return nil
}

// push sends the header block, if it was not sent, and the buffer.
func (w *webWriter) push(last bool) error {
	call := w.call
	c := call.conn
	var block []byte
	if !w.sent {
		w.sent = true
		block = w.block(last)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if call.queued > c.s.limits.StreamBuffer { // as with HTTP/1.1, a client that reads nothing loses the response
		defer time.AfterFunc(c.s.limits.WriteStall, call.abort).Stop()
	}
	err := c.waitToSendLocked(call)
	if err != nil {
		return err
	}
	if block != nil {
		call.headersSent = true
		c.headersLocked(call.id, block, false)
	}
	c.queueLocked(call, w.buf)
	w.buf = nil
	if last {
		call.answered = true
		c.endLocked(call, nil)
	}
	c.flushLocked()
	return nil
}

// block encodes the response header.
func (w *webWriter) block(whole bool) []byte {
	b := appendIndexedField(nil, staticStatus, strconv.Itoa(w.status))
	if len(w.buf) > 0 && w.header.Get("Content-Type") == "" {
		b = appendIndexedField(b, staticContentTyp, http.DetectContentType(w.buf))
	}
	if whole && !w.bodyless() && w.header.Get("Content-Length") == "" {
		b = appendField(b, "content-length", strconv.Itoa(len(w.buf)))
	}
	if w.header.Get("Date") == "" {
		b = appendField(b, "date", time.Now().UTC().Format(http.TimeFormat))
	}
	for name, values := range w.header {
		lower := strings.ToLower(name)
		switch lower {
		case "connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade":
			continue
		}
		for _, v := range values {
			b = appendField(b, lower, strings.Map(headerRune, v))
		}
	}
	return b
}

// headerRune replaces line breaks and other control characters in a header value.
func headerRune(r rune) rune {
	if r < ' ' && r != '\t' || r == 0x7f {
		return ' '
	}
	return r
}

func (w *webWriter) finish() {
	w.WriteHeader(200)
	w.push(true)
}
