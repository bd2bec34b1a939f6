package state

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

// recorded returns a snapshot that a member of upstream 3.7.1 has sent to a joining one: its message,
// and the database.
func recorded(t *testing.T) (*raftpb.Message, []byte) {
	t.Helper()
	f, err := os.Open("../peer/testdata/upstream/snapshot-n1-to-n4.req.gz")
	require.NoError(t, err)
	defer f.Close()
	unzipped, err := gzip.NewReader(f)
	require.NoError(t, err)
	r := bufio.NewReader(unzipped)
	for {
		req, err := http.ReadRequest(r)
		require.NoError(t, err)
		body, err := io.ReadAll(req.Body)
		require.NoError(t, err)
		if req.URL.Path != "/raft/snapshot" {
			continue
		}
		size := binary.BigEndian.Uint64(body)
		m := &raftpb.Message{}
		require.NoError(t, proto.Unmarshal(body[8:8+size], m))
		return m, body[8+size:]
	}
}

// joining returns the state of a member that joins a cluster.
func joining(t *testing.T, cluster, self uint64) *State {
	t.Helper()
	s, err := Open(Options{
		Data: datadir.Options{
			FS: disk.New(), Path: "data", WAL: wal.Options{Salt: 1, SegmentBytes: 1 << 20}, Store: store.Options{DisableAutomaticCompactions: true},
			Begin:      func() (datadir.Beginning, error) { return datadir.Beginning{Self: self, ClusterID: cluster}, nil },
			Background: func(do func()) { do() },
		},
		CacheBytes: 1 << 10, Machine: machine.Options{MaxLearners: 1, MinTTL: 2},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, stop(s)) })
	return s
}

// values returns the values in a tree of etcd 2, by their paths.
func values(t *testing.T, tree []byte) map[string]string {
	t.Helper()
	type node struct {
		Path, Value string
		Children    map[string]*node
	}
	var decoded struct {
		Root           *node
		CurrentVersion int
		WatcherHub     struct {
			EventHistory struct {
				Queue struct {
					Events   []any
					Capacity int
				}
			}
		}
	}
	require.NoError(t, json.Unmarshal(tree, &decoded))
	require.Equal(t, 2, decoded.CurrentVersion)
	require.Len(t, decoded.WatcherHub.EventHistory.Queue.Events, decoded.WatcherHub.EventHistory.Queue.Capacity)
	all := map[string]string{}
	var walk func(n *node)
	walk = func(n *node) {
		all[n.Path] = n.Value
		for _, child := range n.Children {
			walk(child)
		}
	}
	walk(decoded.Root)
	return all
}

func TestReceiveDatabase_SnapshotOfUpstream(t *testing.T) {
	const cluster = 0x3724874163cc48c8
	m, database := recorded(t)
	at := m.GetSnapshot().GetMetadata()
	s := joining(t, cluster, m.GetTo())
	require.Error(t, s.ReceiveDatabase(at, io.LimitReader(bytes.NewReader(database), 30000)), "it was cut off")
	require.NoError(t, s.ReceiveDatabase(at, bytes.NewReader(database)))
	require.NoError(t, s.Install(at))
	v := s.View()
	require.Equal(t, at.GetIndex(), v.Applied)
	require.Len(t, v.Members.Members, 4)
	require.NotEmpty(t, v.Members.Members[0].ClientURLs)
	require.Greater(t, v.Keys.Revision, int64(100))

	// It goes on to another member in the same form.
	_, err := s.Checkpoint()
	require.NoError(t, err)
	members, sent, err := s.OpenDatabase(at, "3.7.0")
	require.NoError(t, err)
	require.Equal(t, values(t, m.GetSnapshot().GetData()), values(t, members))
	other := joining(t, cluster, 5)
	require.NoError(t, other.ReceiveDatabase(at, sent))
	require.NoError(t, sent.Close())
	require.NoError(t, other.Install(at))
	first, err := v.Keys.Hash(0)
	require.NoError(t, err)
	second, err := other.View().Keys.Hash(0)
	require.NoError(t, err)
	require.Equal(t, first, second)
	require.Equal(t, v.Members, other.View().Members)
}

// Watchers end if the field Made of their user changes, and tokens if the field Changed passes them.
func TestReceiveDatabase_KeepsWhatIsKnownOfUsers(t *testing.T) {
	add := func(name, hash string) *pb.InternalRaftRequest {
		return &pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: name, HashedPassword: hash}}
	}
	known := []*pb.InternalRaftRequest{add("alice", "AAAA"), add("bob", "BBBB"), add("carol", "CCCC")}
	// catchUp returns the users of a member before and after a snapshot with the missed requests.
	catchUp := func(missed ...*pb.InternalRaftRequest) (before, after *auth.View) {
		leader, follower := installed(t, slices.Concat(known, missed)...), installed(t, known...)
		before = follower.View().Auth
		at, err := leader.Checkpoint()
		require.NoError(t, err)
		_, sent, err := leader.OpenDatabase(at, "3.7.0")
		require.NoError(t, err)
		require.NoError(t, follower.ReceiveDatabase(at, sent))
		require.NoError(t, sent.Close())
		require.NoError(t, follower.Install(at))
		return before, follower.View().Auth
	}
	user := func(v *auth.View, name string) *auth.User {
		u, ok := v.User(name)
		require.True(t, ok)
		return u
	}

	before, after := catchUp(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("k")}})
	require.Equal(t, user(before, "alice"), user(after, "alice"))

	before, after = catchUp(&pb.InternalRaftRequest{AuthUserDelete: &pb.AuthUserDeleteRequest{Name: "bob"}}, add("bob", "DDDD"))
	require.Equal(t, user(before, "alice").Made, user(after, "alice").Made)
	require.Equal(t, after.Revision, user(after, "alice").Changed)
	require.Equal(t, after.Revision, user(after, "bob").Made)
}

// A member waits for these calls when it stops, and their time grows with the store.
func TestStopCopies_EndsTheConversionsOfSnapshots(t *testing.T) {
	m, database := recorded(t)
	at := m.GetSnapshot().GetMetadata()
	sender, receiver := joining(t, 1, m.GetTo()), joining(t, 1, 5)
	require.NoError(t, sender.ReceiveDatabase(at, bytes.NewReader(database)))
	require.NoError(t, sender.Install(at))
	_, err := sender.Checkpoint()
	require.NoError(t, err)

	sender.Data.StopCopies()
	_, _, err = sender.OpenDatabase(at, "3.7.0")
	require.ErrorIs(t, err, errs.Stopped)
	_, err = sender.OpenFormat2(at)
	require.ErrorIs(t, err, errs.Stopped)
	receiver.Data.StopCopies()
	require.ErrorIs(t, receiver.ReceiveDatabase(at, bytes.NewReader(database)), errs.Stopped)
	require.Error(t, receiver.Install(at), "no part of the state is left")
}

// installed returns a state that has applied the requests after the recorded snapshot.
func installed(t *testing.T, requests ...*pb.InternalRaftRequest) *State {
	t.Helper()
	m, database := recorded(t)
	at := m.GetSnapshot().GetMetadata()
	s := joining(t, 0x3724874163cc48c8, m.GetTo())
	require.NoError(t, s.ReceiveDatabase(at, bytes.NewReader(database)))
	require.NoError(t, s.Install(at))
	for i, r := range requests {
		r.Header = &pb.RequestHeader{ID: 1}
		data, err := r.MarshalVT()
		require.NoError(t, err)
		entry := &raftpb.Entry{Index: new(at.GetIndex() + 1 + uint64(i)), Term: at.Term, Data: data}
		_, _, err = s.Apply([]*raftpb.Entry{entry}, func(uint64) bool { return true }, func(_ uint64, _ any, err error) { require.NoError(t, err) })
		require.NoError(t, err)
	}
	return s
}

func putRequest(key, value string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}
}

// The sender has applied the newest records itself, so they do not depend on the conversion.
func TestReceiveDatabase_KeepsAllRecords(t *testing.T) {
	requests := []*pb.InternalRaftRequest{putRequest("new/large", strings.Repeat("x", 1<<20))} // more than a batch of the conversion
	for i := range 100 {
		requests = append(requests, putRequest(fmt.Sprint("new/", i%10), fmt.Sprint(i)))
	}
	requests = append(requests, &pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte("new/3"), RangeEnd: []byte("new/7")}})
	sender, receiver := installed(t, requests...), joining(t, 0x3724874163cc48c8, 5)
	at, err := sender.Checkpoint()
	require.NoError(t, err)
	_, sent, err := sender.OpenDatabase(at, "3.7.0")
	require.NoError(t, err)
	require.NoError(t, receiver.ReceiveDatabase(at, sent))
	require.NoError(t, sent.Close())
	require.NoError(t, receiver.Install(at))

	want, err := sender.View().Keys.Hash(0)
	require.NoError(t, err)
	got, err := receiver.View().Keys.Hash(0)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func TestReceiveDatabase_RefusesAnotherIndexThanAnnounced(t *testing.T) {
	m, database := recorded(t)
	at := m.GetSnapshot().GetMetadata()
	*at.Index++
	s := joining(t, 0x3724874163cc48c8, m.GetTo())
	require.ErrorContains(t, s.ReceiveDatabase(at, bytes.NewReader(database)), "the database ends at entry")
}
