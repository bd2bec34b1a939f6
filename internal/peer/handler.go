package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"strings"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
)

// Handler serves /raft and the paths below it to the Transports of other members. Its
// connections must speak HTTP/1.1 and support hijacking.
func (t *Transport) Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !t.enter() {
			refuse(w, http.StatusServiceUnavailable, "stopped")
			return
		}
		defer t.running.Done()
		switch {
		case r.URL.Path == "/raft":
			t.servePost(w, r)
		case strings.HasPrefix(r.URL.Path, "/raft/stream/"):
			t.serveStream(w, r)
		case r.URL.Path == "/raft/snapshot":
			t.serveSnapshot(w, r)
		case r.URL.Path == "/raft/probing":
			serveProbe(w, r)
		default:
			http.NotFound(w, r)
		}
	})
}

func refuse(w http.ResponseWriter, status int, text string) { http.Error(w, text, status) }

// allow reports whether the request uses the given method. If not, it responds with 405.
func allow(w http.ResponseWriter, r *http.Request, method string) bool {
	if r.Method != method {
		w.Header().Set("Allow", method)
		refuse(w, http.StatusMethodNotAllowed, "Method Not Allowed")
	}
	return r.Method == method
}

// fits reports whether the sender has the right cluster and a compatible version. It answers
// the request if not.
func (t *Transport) fits(w http.ResponseWriter, r *http.Request) bool {
	switch {
	case !compatible(r.Header, t.cfg.Version):
		refuse(w, http.StatusPreconditionFailed, "incompatible version")
	case r.Header.Get(headerCluster) != t.cluster:
		if t.saidCluster.now() {
			t.log.Warn("request cluster ID mismatch", zap.String("member-id", formatID(t.cfg.ID)), zap.String("cluster-id", t.cluster),
				zap.String("peer-id", short(r.Header.Get(headerFrom))), zap.String("peer-cluster-id", short(r.Header.Get(headerCluster))),
				zap.String("remote-address", r.RemoteAddr), zap.Error(errClusterMismatch))
		}
		refuse(w, http.StatusPreconditionFailed, errClusterMismatch.Error())
	default:
		return true
	}
	return false
}

// short truncates an ID from another process to 16 characters, the longest valid ID, for logging.
func short(id string) string { return fmt.Sprintf("%.16s", id) }

// sender returns the ID and the link of the request's sender. The link is nil if the sender is
// unknown. An unknown sender that sends its URLs is remembered as a remote, with the URLs of its latest request.
func (t *Transport) sender(r *http.Request) (uint64, *link) {
	id, err := parseID(r.Header.Get(headerFrom))
	if err != nil {
		return 0, nil
	}
	if l := t.link(id); (l == nil || l.remote) && r.Header.Get(headerURLs) != "" {
		if err := t.AddRemote(id, strings.Split(r.Header.Get(headerURLs), ",")); err != nil && t.saidURLs.now() {
			t.log.Warn("ignoring invalid peer URLs from unknown sender", zap.String("peer-id", formatID(id)), zap.String("remote-address", r.RemoteAddr), zap.Error(err))
		}
	}
	l := t.link(id)
	if l != nil {
		l.format.Store(int32(formatOf(r.Header)))
	}
	return id, l
}

// accepts reports whether a request with a message is a POST from a member of this cluster.
// Otherwise it answers the request.
func (t *Transport) accepts(w http.ResponseWriter, r *http.Request) bool {
	if !allow(w, r, http.MethodPost) {
		return false
	}
	w.Header().Set(headerCluster, t.cluster)
	return t.fits(w, r)
}

// servePost serves a POST of one message.
func (t *Transport) servePost(w http.ResponseWriter, r *http.Request) {
	if !t.accepts(w, r) {
		return
	}
	from, l := t.sender(r)
	b, err := t.readPost(w, r)
	if err != nil {
		t.unidentified.Add(1)
		refuse(w, http.StatusBadRequest, "error reading raft message")
		return
	}
	m, err := parse(b)
	if err != nil {
		t.unidentified.Add(1)
		refuse(w, http.StatusBadRequest, "error unmarshalling raft message")
		return
	}
	if l != nil {
		l.counts.receivedBytes.Add(uint64(len(b)))
	}
	if err = t.take(l, from, m); err != nil {
		w.Header().Set("Connection", "close")
		refuse(w, http.StatusInternalServerError, "error processing raft message")
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// readPost reads the message of a POST within timing.post. Close interrupts the read.
func (t *Transport) readPost(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	t.extend(w, t.timing.post)
	interrupted := make(chan struct{})
	stop := context.AfterFunc(t.stopped, func() {
		defer close(interrupted)
		t.extend(w, 0)
	})
	b, err := readBody(r.Body, t.cfg.MaxMessage)
	if !stop() {
		<-interrupted // w must not be used after the request
	}
	return b, err
}

// take checks and delivers a message of the pipeline.
func (t *Transport) take(l *link, from uint64, m *raftpb.Message) error {
	if t.cfg.Removed(from) {
		return errors.New("its sender was removed")
	}
	if err := t.admit(l, from, m); err != nil {
		return err
	}
	err := t.cfg.Deliver(m)
	if err != nil && l != nil {
		l.counts.receivedFailures.Add(1)
	}
	return err
}

// readBody reads a body of up to limit bytes.
func readBody(body io.Reader, limit int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(body, limit+1))
	if err == nil && int64(len(b)) > limit {
		err = fmt.Errorf("%w: more than %d bytes", errTooLong, limit)
	}
	return b, err
}

// errTooLong is returned for a body above its limit.
var errTooLong = errors.New("peer: a body is too long")

// extend sets the time limit for reading the rest of the request.
func (t *Transport) extend(w http.ResponseWriter, d time.Duration) {
	// If the connection does not support deadlines, the server's own limits still apply.
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(d))
}

// serveStream turns the connection into a stream of messages to the sender of the request.
func (t *Transport) serveStream(w http.ResponseWriter, r *http.Request) {
	if !allow(w, r, http.MethodGet) {
		return
	}
	w.Header().Set(headerVersion, t.cfg.Version)
	w.Header().Set(headerCluster, t.cluster)
	w.Header().Set(HeaderArchive, archiveFormat)
	w.Header().Set(StoreFormat, newStoreFormat)
	if !t.fits(w, r) {
		return
	}
	var k kind
	switch path.Dir(r.URL.Path) {
	case streamPaths[streamMessage]:
		k = streamMessage
	case streamPaths[streamMsgApp]:
		k = streamMsgApp
	default:
		refuse(w, http.StatusNotFound, "invalid path")
		return
	}
	from, err := parseID(path.Base(r.URL.Path))
	if err != nil {
		refuse(w, http.StatusNotFound, "invalid from")
		return
	}
	if t.cfg.Removed(from) {
		refuse(w, http.StatusGone, "removed member")
		return
	}
	l := t.link(from)
	if l == nil || l.remote {
		t.sender(r)
		refuse(w, http.StatusNotFound, "error sender not found")
		return
	}
	if r.Header.Get(headerTo) != formatID(t.cfg.ID) {
		if t.saidTo.now() {
			t.log.Warn("ignored streaming request; ID mismatch", zap.String("member-id", formatID(t.cfg.ID)), zap.String("cluster-id", t.cluster),
				zap.String("peer-id", formatID(from)), zap.String("requested-id", short(r.Header.Get(headerTo))), zap.String("remote-address", r.RemoteAddr))
		}
		refuse(w, http.StatusPreconditionFailed, "to field mismatch")
		return
	}
	l.format.Store(int32(formatOf(r.Header)))
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		refuse(w, http.StatusInternalServerError, "streams need a connection of their own: "+err.Error())
		return
	}
	if err := conn.SetDeadline(time.Time{}); err != nil {
		_ = conn.Close()
		return
	}
	o := newOutgoing(l, k, conn)
	if !l.attach(k, o) {
		o.close()
		return
	}
	o.routineWrite(head(w.Header()))
	l.detach(k, o)
}

// serveSnapshot receives a MsgSnap and the state that goes with it.
func (t *Transport) serveSnapshot(w http.ResponseWriter, r *http.Request) {
	if !t.accepts(w, r) {
		return
	}
	from, l := t.sender(r)
	body := newPatient(t, l, w, r.Body)
	defer body.close()
	m, _, err := readEnvelope(body)
	if err != nil {
		t.unidentified.Add(1)
		refuse(w, http.StatusBadRequest, fmt.Sprintf("failed to decode raft message (%v)", err))
		return
	}
	if m.GetType() != raftpb.MsgSnap {
		refuse(w, http.StatusBadRequest, "wrong raft message type")
		return
	}
	end := func(bool) {}
	if l != nil {
		end = l.counts.receive.begin()
	}
	status, text := t.receive(r.Header.Get(HeaderArchive), from, l, m, body)
	end(status == http.StatusNoContent)
	if status != http.StatusNoContent {
		t.states.Warn("rejected snapshot", zap.String("peer-id", formatID(from)), zap.String("remote-address", r.RemoteAddr), zap.String("error", text))
		refuse(w, status, text)
		return
	}
	w.WriteHeader(status)
}

// receive stores a snapshot and delivers its message. It returns the status and the text of
// the answer.
func (t *Transport) receive(ours string, from uint64, l *link, m *raftpb.Message, body *patient) (int, string) {
	process := func(err error) (int, string) {
		return http.StatusInternalServerError, fmt.Sprintf("failed to process raft message (%v)", err)
	}
	save := func(err error) (int, string) {
		return http.StatusInternalServerError, fmt.Sprintf("failed to save KV snapshot (%v)", err)
	}
	if t.cfg.Removed(from) {
		return process(errors.New("its sender was removed"))
	}
	if err := t.admitSnapshot(l, from, m); err != nil {
		return process(err)
	}
	if ours != "" && ours != archiveFormat {
		return save(fmt.Errorf("its format %q is of another version of this program", ours))
	}
	defer t.receptions.begin(m.GetTerm(), body, t.timing.idle)()
	if err := t.cfg.ReceiveSnapshot(m, body, ours == ""); err != nil {
		return save(err)
	}
	delivered := false
	defer func() {
		if !delivered && t.cfg.DropSnapshot != nil {
			t.cfg.DropSnapshot(m)
		}
	}()
	// ReceiveSnapshot must have read everything that the sender sent.
	if n, err := io.Copy(io.Discard, body); err != nil {
		return save(err)
	} else if n > 0 {
		return save(fmt.Errorf("%d bytes are left over", n))
	}
	if err := t.cfg.Deliver(m); err != nil {
		return process(err)
	}
	delivered = true
	return http.StatusNoContent, ""
}

// patient is a request body with a timeout for each read, but none for the whole transfer. Reads
// fail when the link or the Transport ends.
type patient struct {
	t       *Transport
	link    *link // nil when the sender is unknown
	body    io.Reader
	control *http.ResponseController
	stop    func() bool

	mu      sync.Mutex
	ended   error     // if set, all reads fail with it
	closed  bool      // the request is over
	reading time.Time // when the running read began; zero if there is none
}

func newPatient(t *Transport, l *link, w http.ResponseWriter, body io.Reader) *patient {
	p := &patient{t: t, link: l, body: body, control: http.NewResponseController(w)}
	ctx := t.stopped
	if l != nil {
		ctx = l.ctx
	}
	p.stop = context.AfterFunc(ctx, func() { p.end(errEnded) })
	return p
}

// end makes the current read and all later ones fail with cause.
func (p *patient) end(cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = cause
	if !p.closed {
		_ = p.control.SetReadDeadline(time.Now())
	}
}

func (p *patient) close() {
	p.stop()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	if p.ended == nil {
		_ = p.control.SetReadDeadline(time.Now().Add(p.t.timing.post))
	}
}

var errEnded = errors.New("peer: the sender was added or removed meanwhile, or this member stops")

func (p *patient) Read(b []byte) (int, error) {
	p.mu.Lock()
	if err := p.ended; err != nil {
		p.mu.Unlock()
		return 0, err
	}
	p.reading = time.Now()
	err := p.control.SetReadDeadline(p.reading.Add(p.t.timing.bulk))
	p.mu.Unlock()
	if err != nil && !errors.Is(err, http.ErrNotSupported) {
		return 0, err
	}
	n, err := p.body.Read(b)
	p.took(n)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reading = time.Time{}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = cmp.Or(p.ended, err)
	}
	return n, err
}

// waited returns how long the running read has blocked, or 0 if there is none.
func (p *patient) waited() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reading.IsZero() {
		return 0
	}
	return time.Since(p.reading)
}

func (p *patient) took(n int) {
	if p.link != nil {
		p.link.counts.receivedBytes.Add(uint64(n))
	}
}
