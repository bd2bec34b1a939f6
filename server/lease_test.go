package server

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/lease"
	"etcd.alt/test/member"
)

// leases has the lease calls of a client, on one connection.
type leases struct {
	t    *testing.T
	conn *grpc.ClientConn
}

func leasesAt(t *testing.T, m *Member) leases { return leases{t, dial(t, m)} }

func (l leases) grant(id, ttl int64) *etcdserverpb.LeaseGrantResponse {
	l.t.Helper()
	res, err := call[etcdserverpb.LeaseGrantResponse](l.t, l.conn, "Lease/LeaseGrant", &etcdserverpb.LeaseGrantRequest{ID: id, TTL: ttl})
	require.NoError(l.t, err)
	return res
}

func (l leases) put(key string, lease int64) error {
	_, err := call[etcdserverpb.PutResponse](l.t, l.conn, "KV/Put", &etcdserverpb.PutRequest{Key: []byte(key), Value: []byte("v"), Lease: lease})
	return err
}

func (l leases) revoke(id int64) (*etcdserverpb.LeaseRevokeResponse, error) {
	return call[etcdserverpb.LeaseRevokeResponse](l.t, l.conn, "Lease/LeaseRevoke", &etcdserverpb.LeaseRevokeRequest{ID: id})
}

func (l leases) left(id int64) *etcdserverpb.LeaseTimeToLiveResponse {
	l.t.Helper()
	res, err := call[etcdserverpb.LeaseTimeToLiveResponse](l.t, l.conn, "Lease/LeaseTimeToLive", &etcdserverpb.LeaseTimeToLiveRequest{ID: id, Keys: true})
	require.NoError(l.t, err)
	return res
}

func (l leases) list() (ids []int64) {
	l.t.Helper()
	res, err := call[etcdserverpb.LeaseLeasesResponse](l.t, l.conn, "Lease/LeaseLeases", &etcdserverpb.LeaseLeasesRequest{})
	require.NoError(l.t, err)
	require.NotZero(l.t, res.Header.Revision)
	for _, one := range res.Leases {
		ids = append(ids, one.ID)
	}
	return ids
}

func (l leases) keys(prefix string) int64 {
	l.t.Helper()
	res, err := call[etcdserverpb.RangeResponse](l.t, l.conn, "KV/Range", &etcdserverpb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(prefix + "\xff"), CountOnly: true})
	require.NoError(l.t, err)
	return res.Count
}

// renewing is a stream of LeaseKeepAlive.
type renewing struct {
	t *testing.T
	grpc.ClientStream
}

func (l leases) renewing(ctx context.Context) renewing {
	l.t.Helper()
	s, err := l.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/etcdserverpb.Lease/LeaseKeepAlive")
	require.NoError(l.t, err)
	return renewing{l.t, s}
}

func (r renewing) renew(id int64) *etcdserverpb.LeaseKeepAliveResponse {
	r.t.Helper()
	require.NoError(r.t, r.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: id}))
	res := &etcdserverpb.LeaseKeepAliveResponse{}
	require.NoError(r.t, r.RecvMsg(res))
	require.Equal(r.t, id, res.ID)
	return res
}

// A client grants, uses and revokes leases.
func TestLeases(t *testing.T) {
	m := start(t, testConfig(t))
	defer m.Close()
	l := leasesAt(t, m)
	began := time.Now()
	granted := l.grant(0, 100)
	require.Positive(t, granted.ID)
	require.EqualValues(t, 100, granted.TTL)
	require.EqualValues(t, 1, granted.Header.Revision, "a grant makes no revision")
	require.NotZero(t, granted.Header.ClusterId)
	require.EqualValues(t, m.state.Data.Identity.MemberID&0x7fff, granted.ID>>48)
	require.NotEqual(t, granted.ID, l.grant(0, 100).ID)
	require.EqualValues(t, 2, l.grant(7, 1).TTL, "the minimum TTL")
	require.EqualValues(t, 9_000_000_000, l.grant(-5, 9_000_000_000).TTL)
	for _, refused := range []struct {
		id, ttl int64
		code    codes.Code
		text    string
	}{
		{-5, 10, codes.FailedPrecondition, "etcdserver: lease already exists"},
		{8, 9_000_000_001, codes.OutOfRange, "etcdserver: too large lease TTL"},
	} {
		_, err := call[etcdserverpb.LeaseGrantResponse](t, l.conn, "Lease/LeaseGrant", &etcdserverpb.LeaseGrantRequest{ID: refused.id, TTL: refused.ttl})
		require.Equal(t, refused.code, status.Code(err))
		require.Equal(t, refused.text, status.Convert(err).Message())
	}

	require.Equal(t, codes.NotFound, status.Code(l.put("a", 99)))
	for _, key := range []string{"b", "a", "c"} {
		require.NoError(t, l.put(key, granted.ID))
	}
	require.NoError(t, l.put("c", 0), "a put without a lease detaches the key from its lease")
	left := l.left(granted.ID)
	require.Equal(t, [][]byte{[]byte("a"), []byte("b")}, left.Keys)
	require.EqualValues(t, 100, left.GrantedTTL)
	require.LessOrEqual(t, left.TTL, int64(100))
	require.GreaterOrEqual(t, float64(left.TTL)+1, 100-time.Since(began).Seconds())
	require.EqualValues(t, 5, left.Header.Revision)
	require.EqualValues(t, -1, l.left(99).TTL)
	require.Zero(t, l.left(99).GrantedTTL)
	all := l.list()
	require.EqualValues(t, -5, all[len(all)-1], "the list is sorted by expiry")

	revoked, err := l.revoke(granted.ID)
	require.NoError(t, err)
	require.EqualValues(t, 6, revoked.Header.Revision, "all keys are deleted in one revision")
	require.Zero(t, l.keys("a"))
	require.EqualValues(t, 1, l.keys("c"))
	require.EqualValues(t, -1, l.left(granted.ID).TTL)
	for _, unknown := range []int64{granted.ID, 0} {
		_, err = l.revoke(unknown)
		require.Equal(t, codes.NotFound, status.Code(err))
		require.Equal(t, "etcdserver: requested lease not found", status.Convert(err).Message())
	}
	revoked, err = l.revoke(-5)
	require.NoError(t, err)
	require.EqualValues(t, 6, revoked.Header.Revision, "a lease without keys makes no revision")
}

// A lease exists while it is renewed. Otherwise it expires in time.
func TestLease_ExpiresInTime(t *testing.T) {
	m := start(t, testConfig(t))
	defer m.Close()
	l := leasesAt(t, m)
	l.grant(2, 5) // it survives a pause of a busy machine
	require.NoError(t, l.put("again", 2))
	stream := l.renewing(t.Context())
	began, took := time.Now(), member.Stopwatch(t)
	short := 1.0
	for l.grant(100, 2); l.put("once", 99+int64(short)) != nil; short++ { // on a busy machine the lease may end before the put
		require.Less(t, short, 100.0)
		stream.renew(2)
		began, took = time.Now(), member.Stopwatch(t)
		l.grant(100+int64(short), 2)
	}
	var last time.Time        // no later than the last renewal
	var slowest time.Duration // of the requests, which the expiry is like
	for l.keys("once") > 0 {
		last = time.Now()
		require.EqualValues(t, 5, stream.renew(2).TTL)
		slowest = max(slowest, time.Since(last))
		time.Sleep(20 * time.Millisecond)
	}
	require.GreaterOrEqual(t, time.Since(began), 2*time.Second)
	require.Less(t, took(), 3*time.Second+2*slowest)
	require.EqualValues(t, 1, l.keys("again"))
	require.Eventually(t, func() bool { return l.keys("again") == 0 }, time.Minute, 10*time.Millisecond)
	require.GreaterOrEqual(t, time.Since(last), 5*time.Second)
	require.Zero(t, stream.renew(2).TTL, "the TTL of a lease that does not exist is 0")
	l.grant(3, 100)
	require.EqualValues(t, 100, stream.renew(3).TTL, "the stream stays open")
	require.NoError(t, stream.CloseSend())

	families := scrape(t, "http://"+m.ClientAddresses()[0].String())
	require.Equal(t, 2+short, value(t, families, "etcd_debugging_lease_granted_total"))
	require.Equal(t, 1+short, value(t, families, "etcd_debugging_lease_revoked_total"))
	require.Equal(t, 1+short, value(t, families, "etcd_debugging_server_lease_expired_total"))
	require.Greater(t, value(t, families, "etcd_debugging_lease_renewed_total"), 5.0)
	ttls := families["etcd_debugging_lease_ttl_total"].Metric[0].Histogram
	require.Equal(t, 105+2*short, ttls.GetSampleSum())
	require.Equal(t, 2.0, ttls.Bucket[1].GetUpperBound())
	require.EqualValues(t, short, ttls.Bucket[1].GetCumulativeCount())
}

// A restart keeps the leases, their remaining TTLs and their keys.
func TestLeasesComeBack(t *testing.T) {
	c := testConfig(t)
	m := start(t, c)
	l := leasesAt(t, m)
	l.grant(1, 1000)
	began := time.Now()
	l.grant(2, 20)
	for i := range 5 {
		require.NoError(t, l.put(fmt.Sprintf("k%d", i), int64(i%2)+1))
	}
	require.NoError(t, l.put("k0", 2))
	require.Eventually(t, func() bool { // the remaining TTL is logged after two seconds
		one, _ := m.state.View().Leases.Get(2)
		return one.Remaining > 0
	}, time.Minute, 10*time.Millisecond)
	stopped := time.Now()
	require.NoError(t, m.Close())

	m = start(t, c)
	defer m.Close()
	l = leasesAt(t, m)
	require.Equal(t, []int64{2, 1}, l.list())
	first, second := l.left(1), l.left(2)
	away := time.Since(stopped) // a lease does not get older without a leader
	require.Equal(t, "[k2 k4]", fmt.Sprintf("%s", first.Keys))
	require.Equal(t, "[k0 k1 k3]", fmt.Sprintf("%s", second.Keys))
	require.InDelta(t, 20-time.Since(began).Seconds(), second.TTL, 3+away.Seconds())
	require.EqualValues(t, 20, second.GrantedTTL)

	// After a renewal the log has the full TTL, before the client gets its answer.
	require.EqualValues(t, 20, l.renewing(t.Context()).renew(2).TTL)
	one, _ := m.state.View().Leases.Get(2)
	require.Zero(t, one.Remaining)
}

// A stream of renewals ends when the member stops, and does not delay the stop.
func TestLeaseKeepAlive_EndsWithTheMember(t *testing.T) {
	m := start(t, testConfig(t))
	l := leasesAt(t, m)
	l.grant(1, 100)
	stream := l.renewing(t.Context())
	stream.renew(1)
	took := member.Stopwatch(t)
	require.NoError(t, m.Close())
	require.Less(t, took(), 3*time.Second)
	require.Equal(t, codes.Unavailable, status.Code(stream.RecvMsg(&etcdserverpb.LeaseKeepAliveResponse{})))
}

// Leases can be used at any member. Only the leader tracks their time, and the others
// ask it. The next leader continues with nearly the same remaining TTL.
func TestLeasesOfThreeMembers(t *testing.T) {
	t.Parallel() // the test mostly waits
	configs := steadyClusterOf(t, 3)
	members := startAll(t, configs)
	at := leaderOf(t, members)
	follower := leasesAt(t, members[(at+1)%3])
	begun := time.Now()
	granted := follower.grant(0, 30)
	other := leasesAt(t, members[(at+2)%3])
	require.NoError(t, other.put("k", granted.ID))
	for _, m := range members {
		left := leasesAt(t, m).left(granted.ID)
		require.LessOrEqual(t, left.TTL, int64(30))
		require.GreaterOrEqual(t, float64(left.TTL)+1, 30-time.Since(begun).Seconds(), "no less than the client was told")
		require.EqualValues(t, 30, left.GrantedTTL)
		require.Equal(t, [][]byte{[]byte("k")}, left.Keys)
		require.Equal(t, m.state.Data.Identity.MemberID, left.Header.MemberId)
		require.EqualValues(t, 2, left.Header.Revision)
		require.EqualValues(t, -1, leasesAt(t, m).left(99).TTL)
		require.Equal(t, []int64{granted.ID}, leasesAt(t, m).list())
	}
	stream := follower.renewing(t.Context())
	renewing := time.Now()
	require.EqualValues(t, 30, stream.renew(granted.ID).TTL)
	renewed := time.Now()
	require.Zero(t, stream.renew(99).TTL)

	require.Eventually(t, func() bool { // the remaining TTL is logged
		one, _ := members[at].state.View().Leases.Get(granted.ID)
		return one.Remaining > 0
	}, time.Minute, 20*time.Millisecond)
	most := 30 - time.Since(renewed).Seconds() // a lease does not get older without a leader
	require.NoError(t, members[at].Close())
	left := follower.left(granted.ID)
	require.LessOrEqual(t, float64(left.TTL), most+2+configs[0].ElectionTimeout.Seconds(), "it was renewed %v after it was granted", renewed.Sub(begun))
	require.GreaterOrEqual(t, float64(left.TTL)+1, 30-time.Since(renewing).Seconds(), "no less than the client was told")

	// The stream stays open when the leader changes.
	require.EqualValues(t, 30, stream.renew(granted.ID).TTL)
	require.EqualValues(t, 1, follower.keys("k"))
	_, err := other.revoke(granted.ID)
	require.NoError(t, err)
	require.Zero(t, follower.keys("k"))
	require.Zero(t, stream.renew(granted.ID).TTL)

	// Leases expire under the new leader, too, and all members have the same state.
	require.Eventually(t, func() bool { // on a busy machine the lease may end before the put
		short := other.grant(0, 0)
		require.EqualValues(t, configs[0].minTTL(), short.TTL)
		return other.put("short", short.ID) == nil
	}, time.Minute, time.Millisecond)
	require.Eventually(t, func() bool { return other.keys("short") == 0 }, time.Minute, 20*time.Millisecond)
	var hashes []uint32
	for i, m := range members {
		if i != at {
			require.Empty(t, leasesAt(t, m).list())
			res, err := call[etcdserverpb.HashKVResponse](t, dial(t, m), "Maintenance/HashKV", &etcdserverpb.HashKVRequest{})
			require.NoError(t, err)
			hashes = append(hashes, res.Hash)
		}
	}
	require.Equal(t, hashes[0], hashes[1])
}

// Without a leader no lease is renewed. A client that requires a leader gets the error
// soon, and another client after a timeout.
func TestLeaseKeepAlive_WithoutALeader(t *testing.T) {
	t.Parallel() // the test mostly waits
	configs := steadyClusterOf(t, 3)
	members := startAll(t, configs)
	at := leaderOf(t, members)
	l := leasesAt(t, members[at])
	l.grant(1, 100)
	patient := l.renewing(t.Context())
	patient.renew(1)
	hasty := l.renewing(metadata.NewOutgoingContext(t.Context(), metadata.Pairs("hasleader", "true")))
	hasty.renew(1)
	for i, m := range members {
		if i != at {
			require.NoError(t, m.Close())
		}
	}
	err := hasty.RecvMsg(&etcdserverpb.LeaseKeepAliveResponse{})
	require.Equal(t, "etcdserver: no leader", status.Convert(err).Message())
	require.Equal(t, codes.Unavailable, status.Code(err))
	require.NoError(t, patient.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: 1}))
	err = patient.RecvMsg(&etcdserverpb.LeaseKeepAliveResponse{})
	require.Equal(t, codes.Unavailable, status.Code(err))
	require.Equal(t, "etcdserver: no leader", status.Convert(err).Message())
}

// The official client renews all its leases on one stream. All requests that have
// arrived are handled together, even if the full TTLs must be logged first. The answers
// come in order.
func TestLeaseKeepAlive_ManyOnAStream(t *testing.T) {
	configs := steadyClusterOf(t, 3)
	members := startAll(t, configs)
	at := leaderOf(t, members)
	l := leasesAt(t, members[at])
	const n, ttl = 2000, 40 // in seconds: a busy machine takes some for the grants
	requests := make(chan int64)
	var clients sync.WaitGroup
	for range 50 {
		clients.Go(func() {
			for id := range requests {
				_, err := call[etcdserverpb.LeaseGrantResponse](t, l.conn, "Lease/LeaseGrant", &etcdserverpb.LeaseGrantRequest{ID: id, TTL: ttl})
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	for id := range int64(n) {
		requests <- id + 1
	}
	close(requests)
	clients.Wait()
	written := func() (n int) {
		members[at].state.View().Leases.Each(func(l lease.Lease) bool {
			if l.Remaining > 0 {
				n++
			}
			return true
		})
		return n
	}
	require.Eventually(t, func() bool { return written() > n/2 }, time.Minute, 20*time.Millisecond)
	renew := func(m *Member) {
		stream := leasesAt(t, m).renewing(t.Context())
		took := member.Stopwatch(t)
		go func() {
			for id := range int64(n) {
				stream.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: id + 1})
			}
			stream.CloseSend()
		}()
		renewed := map[int64]bool{}
		for range n { // in any order, so that a lease that must wait delays no other
			res := &etcdserverpb.LeaseKeepAliveResponse{}
			require.NoError(t, stream.RecvMsg(res))
			require.EqualValues(t, ttl, res.TTL)
			renewed[res.ID] = true
		}
		require.Len(t, renewed, n)
		require.ErrorIs(t, stream.RecvMsg(&etcdserverpb.LeaseKeepAliveResponse{}), io.EOF)
		t.Logf("%d renewals took %v at %s", n, took().Round(time.Millisecond), m.config.Name)
		require.Less(t, took(), 8*time.Second)
	}
	for _, m := range members {
		renew(m)
	}
	for began := time.Now(); written() >= n/2; { // the remaining TTLs are logged again some seconds later
		require.Less(t, time.Since(began), time.Minute)
		renew(members[at])
	}
}

// Many leases, each with a key, expire at the same time. All of them are revoked. The
// test logs the duration of puts meanwhile. LEASES is the number of leases.
func TestLease_ManyExpireTogether(t *testing.T) {
	n := 5_000
	if s := os.Getenv("LEASES"); s != "" {
		var err error
		n, err = strconv.Atoi(s)
		require.NoError(t, err)
	}
	m := start(t, testConfig(t))
	defer m.Close()
	l := leasesAt(t, m)
	ttl := int64(n/4000 + 3)
	var began time.Time
	for ; ; ttl *= 3 { // until the machine is quick enough to grant all before the first ends
		began = time.Now()
		var failed atomic.Pointer[error]
		var ids atomic.Int64
		var clients sync.WaitGroup
		for range 200 {
			clients.Go(func() {
				for id := ids.Add(1); id <= int64(n) && failed.Load() == nil; id = ids.Add(1) {
					_, err := call[etcdserverpb.LeaseGrantResponse](t, l.conn, "Lease/LeaseGrant", &etcdserverpb.LeaseGrantRequest{ID: id, TTL: ttl})
					if err == nil {
						err = l.put(fmt.Sprintf("leased-%07d", id), id)
					}
					if err != nil {
						failed.Store(&err)
					}
				}
			})
		}
		clients.Wait()
		if time.Since(began) < time.Duration(ttl)*time.Second/2 {
			if err := failed.Load(); err != nil {
				require.NoError(t, *err)
			}
			break
		}
		require.Eventually(t, func() bool { return m.state.View().Leases.Len() == 0 }, 5*time.Minute, 10*time.Millisecond)
	}
	require.EqualValues(t, n, m.state.View().Leases.Len())
	t.Logf("%d leases of %d s granted, and a key put on each, in %v", n, ttl, time.Since(began).Round(time.Millisecond))
	stream := l.renewing(t.Context())
	began = time.Now()
	go func() {
		for id := range int64(n) {
			stream.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: id + 1})
		}
	}()
	for range n {
		require.NoError(t, stream.RecvMsg(&etcdserverpb.LeaseKeepAliveResponse{}))
	}
	t.Logf("they were renewed in %v", time.Since(began).Round(time.Millisecond))

	var quiet, loud time.Duration
	measure := func(worst *time.Duration, until func() bool) {
		for !until() {
			at := time.Now()
			require.NoError(t, l.put("other", 0))
			*worst = max(*worst, time.Since(at))
		}
	}
	measure(&quiet, func() bool { return m.state.View().Leases.Len() < n })
	ended := time.Now()
	measure(&loud, func() bool { return m.state.View().Leases.Len() == 0 })
	t.Logf("the last lease ended %v after the first; the longest put took %v, and %v before", time.Since(ended).Round(time.Millisecond), loud, quiet)
	require.Zero(t, l.keys("leased"))
}

// While the alarm CORRUPT is raised, no lease is revoked. But an expired lease is not
// renewed, and its client gets the answer at once. The lease is revoked after the alarm.
func TestLease_ExpiresDuringACorruptAlarm(t *testing.T) {
	m := start(t, testConfig(t))
	defer m.Close()
	l := leasesAt(t, m)
	corrupt := &etcdserverpb.AlarmRequest{Action: etcdserverpb.AlarmRequest_ACTIVATE, MemberID: 7, Alarm: etcdserverpb.AlarmType_CORRUPT}
	const ttl = 4
	l.grant(1, ttl)
	granted := time.Now()
	require.NoError(t, l.put("k", 1))
	l.grant(2, 600)
	require.Len(t, alarms(t, l.conn, corrupt), 1)
	require.Eventually(t, func() bool { return time.Since(granted) > ttl*time.Second && l.left(1).TTL == 0 }, time.Minute, 20*time.Millisecond)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r := l.renewing(ctx)
	require.Zero(t, r.renew(1).TTL, "the lease has expired")
	require.EqualValues(t, 600, r.renew(2).TTL)
	require.EqualValues(t, 1, l.keys("k"))

	corrupt.Action = etcdserverpb.AlarmRequest_DEACTIVATE
	require.Len(t, alarms(t, l.conn, corrupt), 1)
	require.Eventually(t, func() bool { return l.keys("k") == 0 }, time.Minute, 20*time.Millisecond)
	require.Zero(t, r.renew(1).TTL)
}

// A lease that a new leader grants during its takeover gets its TTL. Only the leases
// from before get an election timeout more.
func TestLeasesOfALeaderThatTakesOver(t *testing.T) {
	t.Parallel() // the test mostly waits
	configs := steadyClusterOf(t, 3)
	members := startAll(t, configs)
	defer func() {
		for _, m := range members {
			m.Close()
		}
	}()
	const ttl = 60
	for round := 0; round < 4; {
		from := leaderOf(t, members)
		to := (from + 1) % len(members)
		l, term := leasesAt(t, members[to]), members[from].replica.Status().Term
		_, err := call[etcdserverpb.MoveLeaderResponse](t, dial(t, members[from]), "Maintenance/MoveLeader", &etcdserverpb.MoveLeaderRequest{TargetID: members[to].state.Data.Identity.MemberID})
		if err != nil {
			continue // the leadership has moved by itself
		}
		granted := l.grant(0, ttl)
		left := l.left(granted.ID)
		if left.Header.RaftTerm != term+1 || !members[to].leads() {
			continue // the leadership has moved again
		}
		require.LessOrEqual(t, left.TTL, int64(ttl), "granted in term %d, as the first of its leader", granted.Header.RaftTerm)
		round++
	}
}
