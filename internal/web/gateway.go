package web

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/textproto"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/wire"
	"etcd.alt/internal/rpc"
)

// bodySlack is the factor by which a request may be larger in JSON than as a message. Base64
// adds a third; names and white space need the rest.
const bodySlack = 2

// gateway serves the RPCs as JSON over HTTP: POST with the request as the body. A streamed
// reply has a line for each message. The gateway calls the methods of the rpc.Server that has
// received the request.
type gateway struct {
	methods    map[string]*wire.Method // by the path of the request
	origins    []string                // see Options.Origins
	maxRequest int
	memory     *semaphore.Weighted // with the weight allReplies
	decoding   *semaphore.Weighted // with the weight allElements
}

func newGateway(maxRequest int) *gateway {
	return &gateway{
		methods: methodsByRoute(), maxRequest: maxRequest,
		memory: semaphore.NewWeighted(allReplies), decoding: semaphore.NewWeighted(allElements),
	}
}

// ServeHTTP implements http.Handler.
func (g *gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := r.URL.Path
	if rest, old := strings.CutPrefix(path, "/v3beta/"); old {
		path = "/v3/" + rest
	}
	m := g.methods[path]
	switch {
	case m == nil:
		refuse(w, status.New(codes.NotFound, "Not Found"), http.StatusNotFound)
		return
	case wantsSocket(r):
		g.serveSocket(w, r)
		return
	case r.Method != http.MethodPost:
		refuse(w, status.New(codes.Unimplemented, "Method Not Allowed"), http.StatusNotImplemented)
		return
	}
	ctx, cancel, err := withTimeout(r)
	if err != nil {
		fail(w, err)
		return
	}
	defer cancel()
	fields, err := metadata(r)
	if err != nil {
		fail(w, err)
		return
	}
	call, err := rpc.Local(r.WithContext(ctx), m.Path, fields)
	if err != nil {
		fail(w, err)
		return
	}
	defer call.Close()
	source := &source{ReadCloser: r.Body, call: call}
	body := newRequests(m, source, int64(g.maxRequest)*bodySlack, g.decoding)
	replies := &replies{call: call, method: m, memory: g.memory}
	defer replies.release()
	switch {
	case m.ClientStreams:
		serveBidi(ctx, w, call, source, body, replies)
	case m.ServerStreams:
		serveStream(ctx, w, call, body, replies)
	default:
		serveUnary(ctx, w, call, body, replies)
	}
}

func serveUnary(ctx context.Context, w http.ResponseWriter, call *rpc.LocalCall, body *requests, replies *replies) {
	if err := sendInTime(ctx, w, call, body); err != nil {
		fail(w, err)
		return
	}
	if err := replies.next(ctx); err != nil {
		fail(w, err)
		return
	}
	header(w)
	_ = replies.write(w) // the status is sent; the client notices the incomplete JSON
	// A handler may still run after its reply. If the call were closed before that, it would be recorded as canceled.
	_ = replies.next(ctx)
}

func serveStream(ctx context.Context, w http.ResponseWriter, call *rpc.LocalCall, body *requests, replies *replies) {
	if err := sendInTime(ctx, w, call, body); err != nil {
		fail(w, err)
		return
	}
	stream(ctx, w, replies, func() {})
}

// source is the body of a request. It counts the bytes against the limit of the connection, and records when the body has ended.
type source struct {
	io.ReadCloser
	call  *rpc.LocalCall
	ended atomic.Bool
}

// Read implements io.Reader.
func (s *source) Read(p []byte) (int, error) {
	n, err := s.ReadCloser.Read(p)
	if err != nil {
		s.ended.Store(true)
	}
	if refused := s.call.Converting(n); refused != nil {
		return 0, refused
	}
	return n, err
}

// bodyLinger is how long the rest of a body is read and dropped after the reply. A
// connection that is closed with unread bytes is reset, and the client may lose the reply.
const bodyLinger = 250 * time.Millisecond

// serveBidi passes the body to the call while it sends the replies. The end of the body closes only the sending
// side of the call. An invalid request ends the call after the answers to the earlier ones.
//
// The reply may end before the body. HTTP/1.1 must then close the connection, because the rest of
// the body would be taken for the next request; the header of the reply announces that. If the body
// has ended, no read deadline is set: net/http is already reading the next request, and a deadline
// would make that read fail.
func serveBidi(ctx context.Context, w http.ResponseWriter, call *rpc.LocalCall, source *source, body *requests, replies *replies) {
	// By default HTTP/1.1 stops reading when a reply begins. HTTP/2 never does; there, the call
	// marks the response as a stream.
	http.NewResponseController(w).EnableFullDuplex()
	fed := make(chan struct{})
	go func() {
		defer close(fed)
		for {
			req, err := body.next(ctx)
			switch {
			case errors.Is(err, io.EOF):
				call.CloseSend()
				return
			case err != nil:
				if ctx.Err() == nil { // otherwise the client has left or timed out, and the call ends with ctx
					call.FailSend(status.Convert(err))
				}
				return
			}
			if call.Send(req) != nil {
				return
			}
		}
	}()
	stream(ctx, w, replies, func() {
		if !source.ended.Load() {
			w.Header().Set("Connection", "close") // HTTP/2 has no such header
		}
	})
	// The feeding goroutine may be blocked on the body or on the call.
	call.Cancel()
	if source.ended.Load() {
		<-fed
		return
	}
	http.NewResponseController(w).SetReadDeadline(time.Unix(1, 0))
	<-fed
	http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyLinger))
}

// stream sends a line for each reply, and one for a final error. It calls the callback begin before it writes the
// header.
func stream(ctx context.Context, w http.ResponseWriter, replies *replies, begin func()) {
	replies.streamed = true
	begun := false
	for {
		err := replies.next(ctx)
		if errors.Is(err, io.EOF) {
			if !begun {
				begin()
				header(w)
			}
			return
		}
		if err != nil {
			st := status.Convert(err)
			if !begun {
				begin()
				w.Header().Set("Content-Type", "application/json")
				w.WriteHeader(httpStatus(st.Code()))
			}
			w.Write(slices.Concat([]byte(`{"error":`), errorJSON(st), []byte("}\n")))
			http.NewResponseController(w).Flush() // clients of streams expect chunks
			return
		}
		if !begun {
			begun = true
			begin()
			header(w)
		}
		if replies.write(w) != nil {
			return
		}
		http.NewResponseController(w).Flush()
	}
}

// header writes the header of a successful reply.
func header(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Grpc-Metadata-Content-Type", "application/grpc")
}

// fail answers with a gRPC error.
func fail(w http.ResponseWriter, err error) {
	st := status.Convert(err)
	refuse(w, st, httpStatus(st.Code()))
}

func refuse(w http.ResponseWriter, st *status.Status, code int) {
	w.Header().Set("Content-Type", "application/json")
	if code == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", st.Message()) // some clients fail on a 401 without it
	}
	w.WriteHeader(code)
	w.Write(errorJSON(st))
}

// errorJSON returns {"code":…,"message":…}. Details are included if their types are known
// here.
func errorJSON(st *status.Status) []byte {
	b, err := compact(st.Proto())
	if err != nil {
		b, _ = json.Marshal(struct {
			Code    codes.Code `json:"code"`
			Message string     `json:"message"`
		}{st.Code(), st.Message()})
	}
	return b
}

// httpStatus returns the HTTP status for a gRPC code.
func httpStatus(c codes.Code) int {
	switch c {
	case codes.OK:
		return http.StatusOK
	case codes.Canceled:
		return 499
	case codes.InvalidArgument, codes.FailedPrecondition, codes.OutOfRange:
		return http.StatusBadRequest
	case codes.DeadlineExceeded:
		return http.StatusGatewayTimeout
	case codes.NotFound:
		return http.StatusNotFound
	case codes.AlreadyExists, codes.Aborted:
		return http.StatusConflict
	case codes.PermissionDenied:
		return http.StatusForbidden
	case codes.ResourceExhausted:
		return http.StatusTooManyRequests
	case codes.Unimplemented:
		return http.StatusNotImplemented
	case codes.Unavailable:
		return http.StatusServiceUnavailable
	case codes.Unauthenticated:
		return http.StatusUnauthorized
	}
	return http.StatusInternalServerError
}

// passed lists the HTTP headers that are forwarded to methods, as grpcgateway-<name>.
var passed = []string{
	"Accept", "Accept-Charset", "Accept-Language", "Accept-Ranges", "Authorization", "Cache-Control", "Content-Type", "Cookie", "Date",
	"Expect", "From", "If-Match", "If-Modified-Since", "If-None-Match", "If-Schedule-Tag-Match", "If-Unmodified-Since", "Max-Forwards",
	"Origin", "Pragma", "Referer", "User-Agent", "Via", "Warning",
}

// viaGateway is a metadata field that every call from the gateway has. Methods then ignore the
// client certificate of the connection.
const viaGateway = "grpcgateway-accept"

const metadataPrefix = "Grpc-Metadata-"

// metadata converts the headers of a request to the metadata of the call. The headers listed in the variable
// passed get the prefix grpcgateway-, Authorization is also passed unchanged, and Grpc-Metadata-X becomes x. The
// value of a name that ends in -bin must be base64.
func metadata(r *http.Request) ([]rpc.Field, error) {
	var fields []rpc.Field
	add := func(name, value string) {
		fields = append(fields, rpc.Field{Name: strings.ToLower(name), Value: value})
	}
	for name, values := range r.Header {
		name = textproto.CanonicalMIMEHeaderKey(name)
		for _, v := range values {
			if name == "Authorization" {
				add("authorization", v)
			}
			if custom, ok := strings.CutPrefix(name, metadataPrefix); ok {
				if strings.HasSuffix(custom, "-Bin") && !isBase64(v) {
					return nil, status.Errorf(codes.InvalidArgument, "invalid binary header %s", name)
				}
				add(custom, v)
			} else if slices.Contains(passed, name) {
				add("grpcgateway-"+name, v)
			}
		}
	}
	if len(r.Header.Values("Accept")) == 0 {
		add(viaGateway, "")
	}
	add("x-forwarded-host", r.Host)
	if host, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		add("x-forwarded-for", strings.Join(append(r.Header.Values("X-Forwarded-For"), host), ", "))
	}
	return fields, nil
}

// isBase64 reports whether v is standard base64, padded or not.
func isBase64(v string) bool {
	_, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(v, "="))
	return err == nil
}
