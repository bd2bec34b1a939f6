package utl

import (
	"bytes"
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/member"
	"etcd.alt/internal/upstream"
	"etcd.alt/internal/wal"
)

const secret = "correct horse battery staple"

// stopped makes the data directory of a member whose log has some requests, and returns them.
func stopped(t *testing.T, dir, log string) []*raftpb.Entry {
	t.Helper()
	d, err := datadir.Open(datadir.Options{
		FS: vfs.Default, Path: dir, Log: log, WAL: wal.Options{SegmentBytes: 1 << 20},
		Begin: datadir.NewCluster(1, []member.Member{{ID: 1, Name: "one", PeerURLs: []string{"http://127.0.0.1:1"}}}),
	})
	require.NoError(t, err)
	header := &etcdserverpb.RequestHeader{ID: 7, Username: "root"}
	entries := d.Recovered.Entries
	require.Len(t, entries, 1)
	for _, r := range []*etcdserverpb.InternalRaftRequest{
		{Put: &etcdserverpb.PutRequest{Key: []byte("k"), Value: []byte("v")}},
		{AuthUserAdd: &etcdserverpb.AuthUserAddRequest{Name: "alice", Password: secret, HashedPassword: secret}},
		{AuthUserChangePassword: &etcdserverpb.AuthUserChangePasswordRequest{Name: "alice", Password: secret, HashedPassword: secret}},
		{Authenticate: &etcdserverpb.InternalAuthenticateRequest{Name: "alice", Password: secret, SimpleToken: secret}},
		nil,
	} {
		e := &raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Term: proto.Uint64(2), Index: new(uint64(len(entries) + 1))}
		if r != nil {
			r.Header = header
			e.Data, err = r.MarshalVT()
			require.NoError(t, err)
		}
		entries = append(entries, e)
	}
	require.NoError(t, d.Log.Append(wal.Batch{Entries: entries[1:], HardState: &raftpb.HardState{Term: proto.Uint64(2), Commit: proto.Uint64(5)}}))
	require.NoError(t, d.Log.Sync())
	require.NoError(t, d.Log.Close())
	require.NoError(t, d.Close())
	return entries
}

func run(t *testing.T, status int, args ...string) (stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	require.Equal(t, status, Main(args, &out, &errs), "%s", errs.String())
	return out.String(), errs.String()
}

func TestDumpLog_PrintsRequestsWithoutSecrets(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	entries := stopped(t, dir, "")
	out, _ := run(t, 0, "dump-log", dir)
	require.NotContains(t, out, secret)
	lines := strings.Split(strings.TrimSpace(out), "\n")
	require.Len(t, lines, len(entries))
	for i, want := range []string{
		`"type":"EntryConfChange","request":{`,
		`{"index":2,"term":2,"type":"EntryNormal","request":{"header":{"ID":"7","username":"root"},"put":{"key":"aw==","value":"dg=="}}}`,
		`"auth_user_add":{"name":"alice","password":"(hidden)","hashedPassword":"(hidden)"}`,
		`"auth_user_change_password":{"name":"alice","password":"(hidden)","hashedPassword":"(hidden)"}`,
		`"authenticate":{"name":"alice","password":"(hidden)","simple_token":"(hidden)"}`,
		`{"index":6,"term":2,"type":"EntryNormal"}`,
	} {
		require.True(t, json.Valid([]byte(lines[i])), lines[i])
		require.Contains(t, lines[i], want)
	}
}

func TestDumpLog_WritesALogOfUpstream(t *testing.T) {
	dir, log := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "log")
	entries := stopped(t, dir, log)
	out := filepath.Join(t.TempDir(), "a", "wal")
	run(t, 0, "dump-log", dir, "--upstream-wal", out) // it finds the log by itself
	got, err := upstream.ReadLog(vfs.Default, out, 0)
	require.NoError(t, err)
	require.Len(t, got.Entries, len(entries))
	for i := range entries {
		require.True(t, proto.Equal(entries[i], got.Entries[i]), "%v %v", entries[i], got.Entries[i])
	}
	require.EqualValues(t, 1, got.MemberID)
	require.EqualValues(t, 5, got.HardState.GetCommit())
	_, errs := run(t, 1, "dump-log", dir, "--upstream-wal", out)
	require.Contains(t, errs, "is not empty")
	_, errs = run(t, 1, "dump-log", t.TempDir())
	require.Contains(t, errs, "has no data of a member")
}
