package server

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/etcdserverpb"
	membership "etcd.alt/internal/member"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
	"etcd.alt/test/member"
)

// putKeys writes keys, the last at the returned revision.
func putKeys(t *testing.T, m *Member, keys ...string) (revision int64) {
	t.Helper()
	for _, key := range keys {
		res, err := call[etcdserverpb.PutResponse](t, dial(t, m), "KV/Put", &etcdserverpb.PutRequest{Key: []byte(key), Value: []byte("v")})
		require.NoError(t, err)
		revision = res.Header.Revision
	}
	return revision
}

// tamper changes a value in the store of one member.
func tamper(t *testing.T, m *Member, revision int64) {
	t.Helper()
	require.Eventually(t, func() bool { return m.state.View().Keys.Revision >= revision }, time.Minute, time.Millisecond)
	// The store keeps new records in memory until a flush.
	records := m.state.Data.Store().Records(store.Revision{Main: revision}, store.Revision{Main: revision + 1})
	defer records.Close()
	require.True(t, records.Next())
	record, err := records.Value()
	require.NoError(t, err)
	require.Equal(t, []byte("v"), record[len(record)-1:], "the value is the last field")
	record[len(record)-1] = 'x'
}

func corruptMembers(m *Member) (ids []uint64) {
	for _, a := range m.state.View().Members.Alarms {
		if a.Type == etcdserverpb.AlarmType_CORRUPT {
			ids = append(ids, a.MemberID)
		}
	}
	return ids
}

func TestCorruptionCheck_FindsTheMemberThatDiffers(t *testing.T) {
	t.Parallel()
	members := startAll(t, steadyClusterOf(t, 3))
	revision := putKeys(t, members[0], "a", "b", "c")
	for _, m := range members {
		m.config.InitialCorruptCheck = true
		require.NoError(t, m.checkInitialHash(t.Context()))
	}
	lead := members[leaderOf(t, members)]
	require.True(t, lead.checkHash(t.Context(), 0))
	require.Empty(t, corruptMembers(lead))

	// The leader itself may be the member that differs.
	tamper(t, lead, revision)
	for _, m := range members {
		if err := m.checkInitialHash(t.Context()); m == lead {
			require.ErrorIs(t, err, ErrCorrupt)
		} else {
			require.NoError(t, err, "the member has the hash of the majority")
		}
	}
	lead.config.CorruptCheckTime = 20 * time.Millisecond
	lead.background.Go(lead.routineCorruption)
	for _, m := range members {
		require.Eventually(t, func() bool { return len(corruptMembers(m)) > 0 }, time.Minute, 10*time.Millisecond)
		require.Equal(t, []uint64{lead.state.Data.Identity.MemberID}, corruptMembers(m))
	}
}

func TestCorruptionCheck_ComparesCompactions(t *testing.T) {
	t.Parallel()
	members := startAll(t, steadyClusterOf(t, 3))
	i := leaderOf(t, members)
	lead, other := members[i], members[(i+1)%3]
	compact := func(revision int64) {
		t.Helper()
		require.NoError(t, lead.service.Compact(t.Context(), revision))
		for _, m := range members {
			require.Eventually(t, func() bool { return m.state.View().Keys.Compacted == revision }, time.Minute, time.Millisecond)
		}
	}
	compact(putKeys(t, lead, "a", "b"))
	require.True(t, lead.checkHash(t.Context(), lead.state.View().Keys.Compacted))
	require.Empty(t, corruptMembers(lead))

	revision := putKeys(t, lead, "c")
	tamper(t, other, revision)
	compact(revision)
	lead.config.CompactHashCheck, lead.config.CompactHashCheckTime = true, 20*time.Millisecond
	lead.background.Go(lead.routineCorruption)
	require.Eventually(t, func() bool { return len(corruptMembers(lead)) > 0 }, time.Minute, 10*time.Millisecond)
	require.Equal(t, []uint64{other.state.Data.Identity.MemberID}, corruptMembers(lead))
}

// The check at a start does not wait for a stopped member, or for one that lags.
func TestCorruptionCheck_PassesWithoutTheOthers(t *testing.T) {
	t.Parallel()
	members := startAll(t, steadyClusterOf(t, 3))
	putKeys(t, members[0], "a")
	i := leaderOf(t, members)
	require.NoError(t, members[(i+1)%3].Close())
	members[i].config.InitialCorruptCheck = true
	took := member.Stopwatch(t)
	require.NoError(t, members[i].checkInitialHash(t.Context()))
	require.Less(t, took(), hashTimeout)
}

// One member is down, so the check tries again. The other one answers only once, as if the time ran out during its next hash.
func TestCorruptionCheck_KeepsTheHashesOfAnEarlierRound(t *testing.T) {
	t.Parallel()
	members := startAll(t, steadyClusterOf(t, 2))
	tamper(t, members[1], putKeys(t, members[0], "a"))
	other, _ := members[0].state.View().Members.Get(members[1].state.Data.Identity.MemberID)
	target, err := url.Parse(other.PeerURLs[0])
	require.NoError(t, err)
	ln, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	var asked atomic.Int64
	once := &httptest.Server{Listener: ln, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if asked.Add(1) > 1 {
			w.WriteHeader(http.StatusGatewayTimeout)
			return
		}
		httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
	})}}
	once.Start()
	defer once.Close()
	down := other
	other.PeerURLs, down.PeerURLs = []string{once.URL}, []string{"http://" + member.FreeAddress(t)}

	own, others, err := members[0].collectHashes(t.Context(), 0, []membership.Member{other, down})
	require.NoError(t, err)
	require.EqualValues(t, hashRounds, asked.Load())
	require.True(t, others[0].known)
	require.NotEqual(t, own.Hash, others[0].hash)
	require.False(t, others[1].known)
}

// otherHashes returns the hashes of the members 2, 3 and so on. The hash 0 stands for an unknown one.
func otherHashes(hashes ...uint32) (all []otherHash) {
	for i, h := range hashes {
		all = append(all, otherHash{id: uint64(i + 2), hash: h, known: h != 0})
	}
	return all
}

func TestCorruptionCheck_AdvisesARemovalOnlyWithAMajority(t *testing.T) {
	const remove, keep = "remove this member", "keep it"
	for name, c := range map[string]struct {
		others []otherHash
		advice string // "" if the check passes
	}{
		"alone":                       {nil, ""},
		"no other is known":           {otherHashes(0, 0), ""},
		"another differs":             {otherHashes(7, 8), ""},
		"this one differs":            {otherHashes(8, 8), remove},
		"of two members":              {otherHashes(8), keep},
		"one differs, one is unknown": {otherHashes(8, 0), keep},
		"two against two":             {otherHashes(7, 8, 8), keep},
		"no two have the same":        {otherHashes(8, 9), keep},
	} {
		t.Run(name, func(t *testing.T) {
			err := initialVerdict(1, mvcc.Hash{Hash: 7}, c.others)
			if c.advice == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, ErrCorrupt)
			require.ErrorContains(t, err, c.advice)
		})
	}
}

func TestCorruptionCheck_TakesTheMajorityForRight(t *testing.T) {
	others := otherHashes
	for name, c := range map[string]struct {
		own    uint32
		others []otherHash
		want   []uint64
	}{
		"all agree":                       {7, others(7, 7), nil},
		"another differs":                 {7, others(7, 8), []uint64{3}},
		"the leader differs":              {8, others(7, 7), []uint64{1}},
		"of two members":                  {7, others(8), []uint64{2}},
		"one is not known":                {7, others(0, 8), []uint64{3}},
		"the majority is not known":       {8, others(7, 7, 0, 0), []uint64{2, 3}},
		"no two have the same":            {7, others(8, 9), []uint64{2, 3}},
		"the leader is alone among five ": {8, others(7, 7, 7, 0), []uint64{1}},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, c.want, suspects(1, c.own, c.others)) })
	}
}

func TestHashSchedule_FollowsCompactionsAndDays(t *testing.T) {
	now := time.Now()
	s := hashSchedule{since: now}
	tries := func(after time.Duration, compacted int64, leads bool) (revisions []int64) {
		now = now.Add(after)
		for range 2 * hashTries {
			if at, due := s.take(now, compacted, leads); due {
				revisions = append(revisions, at)
			}
		}
		return revisions
	}
	require.Empty(t, tries(time.Hour, 0, true), "there was no compaction")
	require.Equal(t, []int64{5, 5, 5}, tries(time.Hour, 5, true))
	require.Empty(t, tries(20*time.Hour, 9, false))
	require.Equal(t, []int64{9, 9, 9}, tries(10*time.Hour, 9, true))
	require.Empty(t, tries(20*time.Hour, 9, false))
	require.Equal(t, []int64{0, 0, 0}, tries(time.Hour, 9, true), "a day has passed under two leaders")
	require.Empty(t, tries(20*time.Hour, 9, true))
}

// The leader is corrupt, and only one other member can be compared with it.
func TestCorruptionCheck_DoesNotTrustTheLeaderInATie(t *testing.T) {
	t.Parallel()
	members := startAll(t, steadyClusterOf(t, 3))
	i := leaderOf(t, members)
	lead, other := members[i], members[(i+1)%3]
	revision := putKeys(t, lead, "a")
	require.Eventually(t, func() bool { return other.state.View().Keys.Revision == revision }, time.Minute, time.Millisecond)
	require.NoError(t, members[(i+2)%3].Close())
	tamper(t, lead, revision)
	require.False(t, lead.checkHash(t.Context(), 0))
	require.ElementsMatch(t, []uint64{lead.state.Data.Identity.MemberID, other.state.Data.Identity.MemberID}, corruptMembers(lead))
}

// losing returns the environments of n members that lose the messages which the callback selects.
func losing(n int, lost func(*raftpb.Message) bool) []environment {
	env := defaultEnvironment()
	env.sending = func(send func([]*raftpb.Message)) func([]*raftpb.Message) {
		return func(all []*raftpb.Message) { send(slices.DeleteFunc(slices.Clone(all), lost)) }
	}
	return environments(n, env)
}

// losingProposal returns the environments of n members that lose one forwarded proposal whenever lose is set.
func losingProposal(n int, lose *atomic.Bool) []environment {
	return losing(n, func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgProp && lose.Swap(false) })
}

// A member loses its leadership during a check with a tie, and the proposal of an alarm is lost. If only the healthy
// member had the alarm, it would be repaired with the corrupt state.
func TestCorruptionCheck_RepeatsALostAlarm(t *testing.T) {
	t.Parallel() // the test mostly waits
	var lose atomic.Bool
	members := startAllWith(t, clusterOf(t, 2), losingProposal(2, &lose))
	deposed := members[1-leaderOf(t, members)]
	tamper(t, deposed, putKeys(t, deposed, "a"))
	lose.Store(true)
	require.Eventually(t, func() bool { return deposed.checkHash(t.Context(), 0) || !lose.Load() }, time.Minute, time.Millisecond)
	require.Len(t, corruptMembers(deposed), 2)
}

// A new check may not get the hash of the other member, so an unrelated change must not end the retries of a tie.
func TestCorruptionCheck_CompletesATieAfterOtherAlarms(t *testing.T) {
	t.Parallel() // the test mostly waits
	var lose atomic.Bool
	members := startAllWith(t, clusterOf(t, 2), losingProposal(2, &lose))
	i := leaderOf(t, members)
	lead, deposed := members[i], members[1-i]
	require.NoError(t, deposed.raiseCorrupt(t.Context(), deposed.state.Data.Identity.MemberID))
	lose.Store(true)
	done := make(chan error, 1)
	go func() { done <- deposed.retryCorrupt(t.Context(), lead.state.Data.Identity.MemberID) }()
	require.Eventually(t, func() bool { return !lose.Load() || len(done) > 0 }, time.Minute, time.Millisecond)
	require.NoError(t, lead.raiseCorrupt(t.Context(), 1))
	require.NoError(t, <-done)
	require.Len(t, corruptMembers(deposed), 3)
}

// The corrupt member is removed after the check has got its hash. An alarm would stop the writes of a healthy cluster.
func TestCorruptionCheck_IsRepeatedIfTheMembersChange(t *testing.T) {
	t.Parallel()
	for _, lost := range []raftpb.MessageType{raftpb.MsgReadIndex, raftpb.MsgProp} {
		t.Run(lost.String(), func(t *testing.T) { removeDuringCheck(t, lost) })
	}
}

// removeDuringCheck removes a corrupt member while a check of the hashes loses messages of one kind.
func removeDuringCheck(t *testing.T, kind raftpb.MessageType) {
	t.Parallel()
	configs := steadyClusterOf(t, 3)
	for _, c := range configs {
		c.StrictReconfigCheck = false // the check would delay the test
	}
	var hold, held atomic.Bool
	members := startAllWith(t, configs, losing(3, func(m *raftpb.Message) bool {
		lost := m.GetType() == kind && hold.Load()
		held.CompareAndSwap(false, lost)
		return lost
	}))
	i := leaderOf(t, members)
	lead, checker, corrupt := members[i], members[(i+1)%3], members[(i+2)%3]
	tamper(t, corrupt, putKeys(t, checker, "a"))
	hold.Store(true)
	compared := make(chan bool, 1)
	go func() { compared <- checker.checkHash(t.Context(), 0) }()
	require.Eventually(t, func() bool { return held.Load() || len(compared) > 0 }, time.Minute, time.Millisecond)
	_, err := call[etcdserverpb.MemberRemoveResponse](t, dial(t, lead), "Cluster/MemberRemove", &etcdserverpb.MemberRemoveRequest{ID: corrupt.state.Data.Identity.MemberID})
	require.NoError(t, err)
	hold.Store(false)
	require.True(t, <-compared)
	require.Empty(t, corruptMembers(checker))
}

func TestCorruptionCheck_ComparesAnEmptyStoreButNotItsCompaction(t *testing.T) {
	t.Parallel()
	members := startAll(t, steadyClusterOf(t, 3))
	lead := members[leaderOf(t, members)]
	require.NoError(t, lead.service.Compact(t.Context(), putKeys(t, lead, "a")))
	res, err := call[etcdserverpb.DeleteRangeResponse](t, dial(t, lead), "KV/DeleteRange", &etcdserverpb.DeleteRangeRequest{Key: []byte("a")})
	require.NoError(t, err)
	revision := res.Header.Revision
	require.NoError(t, lead.service.Compact(t.Context(), revision))
	for _, m := range members {
		require.Eventually(t, func() bool { return m.state.View().Keys.Compacted == revision }, time.Minute, time.Millisecond)
	}

	_, others, err := lead.compareHashes(t.Context(), revision)
	require.NoError(t, err)
	require.Empty(t, others)
	require.True(t, lead.checkHash(t.Context(), 0), "all members were compared")
	require.Empty(t, corruptMembers(lead))
}

func TestCorruptionCheck_SkipsASilentPeerURL(t *testing.T) {
	t.Parallel()
	members := startAll(t, clusterOf(t, 2))
	m := members[0]
	silent, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	defer silent.Close()
	other, _ := m.state.View().Members.Get(members[1].state.Data.Identity.MemberID)
	other.PeerURLs = append([]string{"http://" + silent.Addr().String()}, other.PeerURLs...)
	own, _, err := m.service.HashKV(t.Context(), 0)
	require.NoError(t, err)

	ctx, cancel := context.WithTimeout(t.Context(), hashTimeout)
	defer cancel()
	hash, ok := m.askHash(ctx, own, other)
	require.True(t, ok)
	require.Equal(t, own.Hash, hash)
}
