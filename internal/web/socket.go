package web

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/coder/websocket"

	"etcd.alt/api/errs"
	"etcd.alt/internal/rpc"
)

// bearer is the WebSocket subprotocol for a token: "Bearer, <token>". Browsers cannot set an
// Authorization header on a WebSocket.
const bearer = "Bearer"

// tokenCookie is the name of a cookie that may have the token instead.
const tokenCookie = "token"

// wantsSocket reports whether a request is the handshake of a WebSocket.
func wantsSocket(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

// serveSocket serves a path over a WebSocket: the client's messages are the body of the request,
// and each line of the reply is a message.
//
// Pages of the allowed origins may open a WebSocket. Browsers send cookies from any page, so if the token comes
// from a cookie, the origin must be the member's own or listed by name.
func (g *gateway) serveSocket(w http.ResponseWriter, r *http.Request) {
	// crossOrigin has checked the origin.
	options := &websocket.AcceptOptions{CompressionMode: websocket.CompressionDisabled, InsecureSkipVerify: true}
	token := bearerToken(r)
	if token != "" {
		options.Subprotocols = []string{bearer}
	} else if cookie, err := r.Cookie(tokenCookie); err == nil {
		if !mayUseCookies(g.origins, r) {
			http.Error(w, "A page of this origin may not use the cookie.", http.StatusForbidden)
			return
		}
		token = cookie.Value
	}
	under := &hijacked{ResponseWriter: w}
	conn, err := websocket.Accept(under, r, options)
	if err != nil {
		return // the client has got the error
	}
	defer conn.CloseNow()
	conn.SetReadLimit(-1) // the reader of the body limits each request; the library would close before the earlier answers
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	body, frames := io.Pipe()
	// Like an idle connection, a socket without a request must not delay a stop.
	used := context.AfterFunc(rpc.Accepting(r), func() { _ = frames.CloseWithError(errs.Stopped) })
	defer used()
	read := make(chan struct{})
	go func() {
		defer close(read)
		routineFrames(ctx, conn, frames, used)
		cancel() // when the client closes the socket, the call ends
		// A plain end of the body would count as an empty request, and the call would run.
		_ = frames.CloseWithError(io.ErrUnexpectedEOF)
	}()
	post := r.Clone(ctx)
	post.Method, post.Body, post.ContentLength = http.MethodPost, body, -1
	for _, name := range []string{"Upgrade", "Connection", "Cookie"} {
		post.Header.Del(name)
	}
	if token != "" {
		post.Header.Set("Authorization", "Bearer "+token)
	}
	lines := &socketWriter{ctx: ctx, conn: conn, header: http.Header{}, body: body}
	g.ServeHTTP(lines, post)
	lines.flush()
	_ = body.Close() // so that routineFrames does not block on the body
	goodbye(conn, under.conn, cancel)
	<-read
}

// farewell is how long the member waits for a client to answer the closing handshake. It is short
// because the member may be stopping.
const farewell = 250 * time.Millisecond

// hijacked records the connection that the handshake takes over.
type hijacked struct {
	http.ResponseWriter
	conn net.Conn
}

// Hijack implements http.Hijacker.
func (h *hijacked) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	c, rw, err := http.NewResponseController(h.ResponseWriter).Hijack()
	h.conn = c
	return c, rw, err
}

// goodbye closes a socket. If the client does not answer in time, it cancels the reading
// goroutine and closes the connection. The library alone would wait for five seconds.
func goodbye(conn *websocket.Conn, under net.Conn, cancel context.CancelFunc) {
	patience := time.AfterFunc(farewell, func() {
		cancel()
		under.Close()
	})
	defer patience.Stop()
	_ = conn.Close(websocket.StatusNormalClosure, "") // the client is gone if this fails
}

// bearerToken returns the token in the client's subprotocols.
func bearerToken(r *http.Request) string {
	var offered []string
	for _, line := range r.Header.Values("Sec-WebSocket-Protocol") {
		for one := range strings.SplitSeq(line, ",") {
			offered = append(offered, strings.TrimSpace(one))
		}
	}
	if len(offered) < 2 || offered[0] != bearer {
		return ""
	}
	return offered[1]
}

// routineFrames writes all received messages to the body. Messages after the end of the call are read and dropped,
// so that the closing handshake is received. It calls used when a message begins.
func routineFrames(ctx context.Context, conn *websocket.Conn, to io.Writer, used func() bool) {
	for {
		_, message, err := conn.Reader(ctx)
		if err != nil {
			return
		}
		used()
		for last := false; !last; {
			piece, err := io.ReadAll(io.LimitReader(message, maxPiece))
			if err != nil {
				return
			}
			if last = len(piece) < maxPiece; last {
				piece = append(piece, '\n')
			}
			_, _ = to.Write(piece)
		}
	}
}

// maxPiece is the most bytes of a received message that are written to the body at once.
const maxPiece = 64 << 10

// maxFrame is the most bytes of a reply in one frame. A pong can be sent only between frames, and the library
// closes a socket if a pong waits for five seconds.
const maxFrame = 256 << 10

// socketWriter is an http.ResponseWriter that sends each line as a message.
type socketWriter struct {
	ctx    context.Context
	conn   *websocket.Conn
	header http.Header
	body   io.Closer

	frame   []byte         // the part of the last line that is not sent yet
	message io.WriteCloser // not nil if a part of the last line is sent
}

// Header implements http.ResponseWriter. The response header was sent with the handshake, so
// changes to the returned map have no effect.
func (w *socketWriter) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter. Errors are sent as a line.
func (w *socketWriter) WriteHeader(int) {}

// Flush implements http.Flusher. Lines are sent when they are written.
func (w *socketWriter) Flush() {}

// EnableFullDuplex is called by http.ResponseController. A WebSocket is always full duplex.
func (w *socketWriter) EnableFullDuplex() error { return nil }

// SetReadDeadline is called by http.ResponseController after the end of the call. It ends all
// reads of the body.
func (w *socketWriter) SetReadDeadline(time.Time) error { return w.body.Close() }

// Write implements http.ResponseWriter.
func (w *socketWriter) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		room := maxFrame - len(w.frame)
		text, _, lineEnd := bytes.Cut(b[n:min(n+room, len(b))], []byte{'\n'})
		w.frame = append(w.frame, text...)
		n += len(text)
		if lineEnd {
			n++
			err = w.endMessage()
		} else if len(w.frame) == maxFrame {
			err = w.sendFragment()
		}
	}
	return n, err
}

// flush sends a last line without a line end.
func (w *socketWriter) flush() {
	if len(w.frame) > 0 || w.message != nil {
		_ = w.endMessage() // the socket is closed next
	}
}

// sendFragment sends the buffered text as a part of a message.
func (w *socketWriter) sendFragment() (err error) {
	if w.message == nil {
		if w.message, err = w.conn.Writer(w.ctx, websocket.MessageText); err != nil {
			return err
		}
	}
	_, err = w.message.Write(w.frame)
	w.frame = w.frame[:0]
	return err
}

// endMessage sends the buffered text, and ends the message.
func (w *socketWriter) endMessage() (err error) {
	if w.message == nil {
		err = w.conn.Write(w.ctx, websocket.MessageText, w.frame)
	} else if err = w.sendFragment(); err == nil {
		err = w.message.Close()
	}
	w.frame, w.message = nil, nil // an idle socket keeps no buffer
	return err
}
