package peer

import (
	"context"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
	"etcd.alt/test/member"
)

func TestState_FailsIfTheMemberStalls(t *testing.T) {
	content, feed := io.Pipe()
	donor := Management{ClusterID: 7, State: func(context.Context, uint64) (*raftpb.SnapshotMetadata, io.ReadCloser, error) {
		return &raftpb.SnapshotMetadata{}, content, nil
	}}
	server := member.StartHTTPServer(t, http.HandlerFunc(donor.serveState))
	defer server.Close()
	defer feed.Close()
	go feed.Write(make([]byte, 64<<10))
	c := NewClient(ClientConfig{ClusterID: 7})
	defer c.Close()
	c.bulk = 50 * time.Millisecond
	_, body, err := c.State(t.Context(), server.URL, 1)
	require.NoError(t, err)
	defer body.Close()
	_, err = io.Copy(io.Discard, body)
	require.ErrorIs(t, err, errStalled)
}

func TestState_IsNotSentToAnotherCluster(t *testing.T) {
	donor := Management{ClusterID: 7, State: func(context.Context, uint64) (*raftpb.SnapshotMetadata, io.ReadCloser, error) {
		t.Error("the state is copied")
		return nil, nil, ErrNotCorrupt
	}}
	server := member.StartHTTPServer(t, http.HandlerFunc(donor.serveState))
	defer server.Close()
	c := NewClient(ClientConfig{ClusterID: 8})
	defer c.Close()
	_, _, err := c.State(t.Context(), server.URL, 1)
	require.ErrorIs(t, err, errs.ClusterIDMismatch)
}
