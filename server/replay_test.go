package server

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/member"
	"etcd.alt/internal/peer"
	"etcd.alt/internal/wal"
)

// closeUnflushed closes a member, and undoes the last flush of its store.
func closeUnflushed(t *testing.T, m *Member) {
	t.Helper()
	store, unflushed := m.state.Data.Store().Dir(), t.TempDir()
	require.NoError(t, os.CopyFS(unflushed, os.DirFS(store)))
	require.NoError(t, m.Close())
	require.NoError(t, os.RemoveAll(store))
	require.NoError(t, os.CopyFS(store, os.DirFS(unflushed)))
}

// killAfter closes a member, and leaves its data as a kill would: many puts and then last are committed, and only in the log.
func killAfter(t *testing.T, m *Member, last *raftpb.Entry) {
	t.Helper()
	require.NoError(t, m.Close())
	d, err := datadir.Open(datadir.Options{FS: vfs.Default, Path: m.config.directory()})
	require.NoError(t, err)
	put := requestEntry(t, &etcdserverpb.InternalRaftRequest{Put: &etcdserverpb.PutRequest{Key: []byte("k")}})
	entries, hard := append(slices.Repeat([]*raftpb.Entry{put}, 40_000), last), d.Recovered.HardState
	for i, e := range entries {
		hard.Commit = new(d.Log.Last().Index + 1 + uint64(i))
		entries[i] = &raftpb.Entry{Type: e.Type, Term: hard.Term, Index: hard.Commit, Data: e.Data}
	}
	require.NoError(t, errors.Join(d.Log.Append(wal.Batch{Entries: entries, HardState: hard}), d.Log.Close(), d.Close()))
}

func requestEntry(t *testing.T, r *etcdserverpb.InternalRaftRequest) *raftpb.Entry {
	t.Helper()
	data, err := r.MarshalVT()
	require.NoError(t, err)
	return &raftpb.Entry{Data: data}
}

// updateEntry returns an entry that changes the peer URLs of m.
func updateEntry(t *testing.T, m *Member, urls []string) *raftpb.Entry {
	t.Helper()
	change, err := member.Update(m.state.Data.Identity.MemberID, urls)
	require.NoError(t, err)
	data, err := proto.Marshal(change)
	require.NoError(t, err)
	return &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Data: data}
}

func TestReplay_PrecedesTheFirstMemberList(t *testing.T) {
	t.Parallel()
	c, moved := clusterOf(t, 1)[0], []string{"http://127.0.0.1:1"}
	m := start(t, c)
	closeUnflushed(t, m)
	killAfter(t, m, updateEntry(t, m, moved))

	first := make(chan said, 1)
	go func() {
		client := peer.NewClient(peer.ClientConfig{DialTimeout: time.Second})
		defer client.Close()
		for ; t.Context().Err() == nil; time.Sleep(time.Millisecond) {
			members, _, err := client.Members(t.Context(), c.ListenPeerURLs[0].String())
			if _, unreachable := errors.AsType[*net.OpError](err); !unreachable {
				first <- said{members: members, err: err}
				return
			}
		}
	}()
	start(t, c)
	answer := <-first
	require.NoError(t, answer.err)
	require.Equal(t, [][]string{moved}, peerURLsOf(answer.members))
}

func TestReplay_DoesNotDelayAListOfStartedMembers(t *testing.T) {
	t.Parallel()
	replaying := &Member{state: start(t, testConfig(t)).state, stopTicks: make(chan struct{})}
	close(replaying.stopTicks) // ends the requests that wait
	pages := (&peers{m: replaying}).afterReplay(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for path, want := range map[string]int{"/members": http.StatusOK, "/version": http.StatusServiceUnavailable, "/members/state": http.StatusServiceUnavailable} {
		w := httptest.NewRecorder()
		pages.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		require.Equal(t, want, w.Code, path)
	}
}

func TestReplay_PrecedesTheFirstBaseOfTheArchive(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	m := start(t, c)
	killAfter(t, m, requestEntry(t, &etcdserverpb.InternalRaftRequest{Alarm: &etcdserverpb.AlarmRequest{
		Action: etcdserverpb.AlarmRequest_ACTIVATE, MemberID: m.state.Data.Identity.MemberID, Alarm: etcdserverpb.AlarmType_CORRUPT,
	}}))
	c.ArchiveDir = t.TempDir()
	m = start(t, c)
	require.Eventually(t, func() bool { return m.failedBases() > 0 }, 30*time.Second, 10*time.Millisecond, "the corrupt state became a base")
}

func TestReplay_LeavesTheEntriesToRaft(t *testing.T) {
	t.Parallel()
	require.Nil(t, start(t, testConfig(t)).state.Data.Recovered.Entries, "these entries would stay in memory until the member stops")
}

func TestReplay_KeepsLearnersWithALowerLimit(t *testing.T) {
	t.Parallel()
	c := clusterOf(t, 1)[0]
	c.MaxLearners = 2
	m := start(t, c)
	for _, other := range clusterOf(t, 2) {
		_, err := call[etcdserverpb.MemberAddResponse](t, dial(t, m), "Cluster/MemberAdd",
			&etcdserverpb.MemberAddRequest{PeerURLs: urlStrings(other.ListenPeerURLs), IsLearner: true})
		require.NoError(t, err)
	}
	closeUnflushed(t, m)
	c.MaxLearners = 1
	require.Len(t, start(t, c).state.View().Members.Members, 3)
}

func TestReplay_KeepsTheTTLWithALowerElectionTimeout(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	c.ElectionTimeout = 40 * time.Second
	m := start(t, c)
	var ids []int64
	for _, id := range []int64{0, 7} {
		granted := leasesAt(t, m).grant(id, 5)
		require.EqualValues(t, 60, granted.TTL)
		ids = append(ids, granted.ID)
	}
	require.Contains(t, ids, int64(7))
	closeUnflushed(t, m)
	c.ElectionTimeout = time.Second
	leases := start(t, c).state.View().Leases
	for _, id := range ids {
		replayed, _ := leases.Get(id)
		require.EqualValues(t, 60, replayed.TTL)
	}
}
