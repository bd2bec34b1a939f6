package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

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
	_, _ = io.Copy(w, content) // the receiver detects a truncated copy
}

// State asks a member for its state. The member sends it only while a CORRUPT alarm is raised for
// the requesting member (from). The caller closes the content.
func (c *Client) State(ctx context.Context, url string, from uint64) (*raftpb.SnapshotMetadata, io.ReadCloser, error) {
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
	return &raftpb.SnapshotMetadata{Index: proto.Uint64(index), Term: proto.Uint64(term)}, resp.Body, nil
}
