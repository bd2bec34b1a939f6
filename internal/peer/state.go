package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
)

const (
	pathState   = "/members/state"
	headerIndex = "X-Etcd-Alt-Index"
	headerTerm  = "X-Etcd-Alt-Term"
)

// ErrNotCorrupt is returned by Management.State if no CORRUPT alarm is raised for the requesting member, or
// if one is raised for the serving member.
var ErrNotCorrupt = errors.New("the alarm CORRUPT is not raised for the member that asks")

// serveState sends the whole state to a member that has a corrupt one.
func (m Management) serveState(w http.ResponseWriter, r *http.Request) {
	if !allow(w, r, http.MethodGet) {
		return
	}
	m.name(w)
	w.Header().Set(HeaderArchive, archiveFormat)
	from, err := parseID(r.Header.Get(headerFrom))
	if err != nil || r.Header.Get(headerCluster) != formatID(m.ClusterID) || r.Header.Get(HeaderArchive) != archiveFormat {
		refuse(w, http.StatusPreconditionFailed, "not a member of this cluster, or of another version")
		return
	}
	at, content, err := m.State(r.Context(), from)
	switch {
	case errors.Is(err, ErrNotCorrupt):
		refuse(w, http.StatusForbidden, err.Error())
		return
	case err != nil:
		refuse(w, http.StatusInternalServerError, "the state cannot be copied")
		return
	}
	defer content.Close()
	w.Header().Set(headerIndex, strconv.FormatUint(at.GetIndex(), 10))
	w.Header().Set(headerTerm, strconv.FormatUint(at.GetTerm(), 10))
	w.Header().Set("Content-Type", "application/octet-stream")
	to := timedWriter{w}
	defer to.limit(time.Time{}) // the connection may be used again
	_, _ = io.Copy(to, content) // the receiver detects a truncated copy
}

// timedWriter is a response with a timeout for each write.
type timedWriter struct{ w http.ResponseWriter }

func (t timedWriter) limit(deadline time.Time) {
	_ = http.NewResponseController(t.w).SetWriteDeadline(deadline) // without it the write has no limit
}

// Write implements io.Writer.
func (t timedWriter) Write(b []byte) (int, error) {
	t.limit(time.Now().Add(usual.bulk))
	return t.w.Write(b)
}

// copyTimeout bounds the wait for the first byte of a state. The member checks its whole copy before that.
const copyTimeout = 10 * time.Minute

// errStalled is the error of a transfer in which the other member sends nothing.
var errStalled = errors.New("the member has sent nothing for too long")

// timedBody is the body of an answer with a timeout for each read.
type timedBody struct {
	io.ReadCloser
	cancel  context.CancelCauseFunc // ends the request
	late    *time.Timer             // calls cancel
	timeout time.Duration
}

// Read implements io.Reader.
func (b *timedBody) Read(p []byte) (int, error) {
	b.late.Reset(b.timeout)
	defer b.late.Stop()
	return b.ReadCloser.Read(p)
}

// Close implements io.Closer.
func (b *timedBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}

// State asks a member for its state. The member sends it only while a CORRUPT alarm is raised for
// the requesting member (from). The caller closes the content. A read of it fails if the member stalls.
func (c *Client) State(ctx context.Context, url string, from uint64) (*raftpb.SnapshotMetadata, io.ReadCloser, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	late := time.AfterFunc(copyTimeout, func() { cancel(errStalled) })
	defer late.Stop()
	at, body, err := c.requestState(ctx, url, from)
	if err != nil {
		cancel(nil)
		return nil, nil, err
	}
	return at, &timedBody{body, cancel, late, c.bulk}, nil
}

func (c *Client) requestState(ctx context.Context, url string, from uint64) (*raftpb.SnapshotMetadata, io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(url, "/")+pathState, nil)
	if err != nil {
		return nil, nil, fmt.Errorf("peer: %w", err)
	}
	req.Header.Set(headerFrom, formatID(from))
	req.Header.Set(headerCluster, formatID(c.cluster))
	req.Header.Set(HeaderArchive, archiveFormat)
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, nil, fmt.Errorf("peer: %w", err)
	}
	index, err1 := strconv.ParseUint(resp.Header.Get(headerIndex), 10, 64)
	term, err2 := strconv.ParseUint(resp.Header.Get(headerTerm), 10, 64)
	switch {
	case resp.Header.Get(headerCluster) != formatID(c.cluster):
		err = errs.ClusterIDMismatch
	case resp.StatusCode != http.StatusOK:
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 1024))
		err = (&answer{status: resp.StatusCode, body: text}).failure(pathState)
	case err1 != nil || err2 != nil || resp.Header.Get(HeaderArchive) != archiveFormat:
		err = fmt.Errorf("peer: %s answered without a state of this version", pathState)
	}
	if err != nil {
		discard(resp.Body)
		return nil, nil, err
	}
	return &raftpb.SnapshotMetadata{Index: new(index), Term: new(term)}, resp.Body, nil
}
