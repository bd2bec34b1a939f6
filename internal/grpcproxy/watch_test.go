package grpcproxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/test/member"
)

// watchers is the member's metric of its watchers.
const watchers = "etcd_debugging_mvcc_watcher_total"

func watchOf(key string) *etcdserverpb.WatchCreateRequest {
	return &etcdserverpb.WatchCreateRequest{Key: []byte(key)}
}

func TestWatch_TenThousandWatchersOfAKeyCostOneWatch(t *testing.T) {
	const streams, each = 20, 500
	r := newRig(t)
	var all []*watchStream
	for range streams {
		s := r.watch("")
		for range each {
			s.ask(watchOf("k"))
		}
		all = append(all, s)
	}
	for _, s := range all {
		for i := range each {
			res := s.next()
			require.True(t, res.Created)
			require.Equal(t, int64(i), res.WatchId)
		}
	}
	require.Eventually(t, func() bool { return r.atMember(watchers) == 1 }, time.Minute, 10*time.Millisecond)

	put, err := r.client(r.proxy).Put(r.ctx, "k", "v")
	require.NoError(t, err)
	var tasks sync.WaitGroup
	for _, s := range all {
		tasks.Go(func() {
			told := map[int64]bool{}
			for range each {
				res := &etcdserverpb.WatchResponse{}
				if s.RecvMsg(res) != nil || len(res.Events) != 1 || res.Events[0].Kv.ModRevision != put.Header.Revision {
					t.Errorf("unexpected response: %v", res)
					return
				}
				told[res.WatchId] = true
			}
			if len(told) != each {
				t.Errorf("%d of %d watchers were told", len(told), each)
			}
		})
	}
	tasks.Wait()
	require.Eventually(t, func() bool { return r.atMember(watchers) == 1 }, time.Minute, 10*time.Millisecond)
}

func TestWatch_APastStartJoinsTheSharedWatch(t *testing.T) {
	r := newRig(t)
	c := r.client(r.proxy)
	for i := range 5 {
		_, err := c.Put(r.ctx, "k", fmt.Sprint(i)) // revisions 2 to 6
		require.NoError(t, err)
	}
	live := r.watch("")
	require.Equal(t, int64(6), live.create(watchOf("k")).Header.Revision)
	past := r.watch("")
	past.ask(&etcdserverpb.WatchCreateRequest{Key: []byte("k"), StartRevision: 3})
	require.True(t, past.next().Created)
	require.Equal(t, []string{"k=1@3", "k=2@4", "k=3@5", "k=4@6"}, past.events(4))
	future := r.watch("")
	future.create(&etcdserverpb.WatchCreateRequest{Key: []byte("k"), StartRevision: 8})

	for _, v := range []string{"a", "b"} {
		_, err := c.Put(r.ctx, "k", v)
		require.NoError(t, err)
	}
	require.Equal(t, []string{"k=a@7", "k=b@8"}, live.events(2))
	require.Equal(t, []string{"k=a@7", "k=b@8"}, past.events(2))
	require.Equal(t, []string{"k=b@8"}, future.events(1))
	require.Eventually(t, func() bool { return r.atMember(watchers) == 1 }, time.Minute, 10*time.Millisecond)

	// A watch that begins in the future is no use to a watcher that begins now.
	later, now := r.watch(""), r.watch("")
	later.create(&etcdserverpb.WatchCreateRequest{Key: []byte("l"), StartRevision: 10})
	now.create(watchOf("l"))
	for _, v := range []string{"a", "b"} {
		_, err := c.Put(r.ctx, "l", v)
		require.NoError(t, err)
	}
	require.Equal(t, []string{"l=a@9", "l=b@10"}, now.events(2))
	require.Equal(t, []string{"l=b@10"}, later.events(1))

	_, err := c.Compact(r.ctx, 6)
	require.NoError(t, err)
	gone := r.watch("")
	gone.create(&etcdserverpb.WatchCreateRequest{Key: []byte("k"), StartRevision: 2})
	end := gone.next()
	require.True(t, end.Canceled)
	require.Equal(t, int64(6), end.CompactRevision)
}

// The shared watch has delivered the event at the start revision, so the new watcher must not join it yet.
func TestWatch_AStartAtTheLastSharedEventGetsIt(t *testing.T) {
	r := newRig(t)
	c := r.client(r.proxy)
	live, late := r.watch(""), r.watch("")
	live.create(watchOf("k"))
	r.put(c, live, "k", 1) // revision 2
	late.create(&etcdserverpb.WatchCreateRequest{Key: []byte("k"), StartRevision: 2})
	r.put(c, live, "k", 1)
	require.Equal(t, int64(2), late.next().Events[0].Kv.ModRevision)
}

func TestWatch_AnswersRequestsAsAMemberDoes(t *testing.T) {
	r := newRig(t)
	s := r.watch("")
	require.Equal(t, int64(7), s.create(&etcdserverpb.WatchCreateRequest{Key: []byte("k"), WatchId: 7}).WatchId)
	again := s.create(&etcdserverpb.WatchCreateRequest{Key: []byte("l"), WatchId: 7})
	require.True(t, again.Canceled)
	require.Equal(t, int64(-1), again.WatchId)
	require.Equal(t, reasonDuplicate, again.CancelReason)
	empty := s.create(&etcdserverpb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("a")})
	require.True(t, empty.Canceled)
	require.Equal(t, "mvcc: watcher range is empty", empty.CancelReason)

	_, err := r.client(r.proxy).Put(r.ctx, "other", "v")
	require.NoError(t, err)
	s.askProgress()
	progress := s.next()
	require.Equal(t, int64(-1), progress.WatchId)
	require.Equal(t, int64(2), progress.Header.Revision)

	require.NoError(t, s.SendMsg(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CancelRequest{CancelRequest: &etcdserverpb.WatchCancelRequest{WatchId: 7}}}))
	end := s.next()
	require.True(t, end.Canceled)
	require.Equal(t, int64(7), end.WatchId)
	require.Eventually(t, func() bool { return r.atMember(watchers) == 0 }, time.Minute, 10*time.Millisecond)
}

func TestWatch_ASlowClientLosesNothingAndHoldsUpNobody(t *testing.T) {
	r := newRig(t)
	c := r.client(r.proxy)
	slow, quick := r.watch(""), r.watch("")
	slow.create(watchOf("k"))
	quick.create(watchOf("k"))
	const puts = 100
	value := strings.Repeat("x", 100_000)
	for i := range puts {
		_, err := c.Put(r.ctx, "k", value)
		require.NoError(t, err)
		require.Equal(t, int64(i+2), quick.next().Events[0].Kv.ModRevision)
	}
	for next := int64(2); next < puts+2; {
		for _, e := range slow.next().Events {
			require.Equal(t, next, e.Kv.ModRevision)
			next++
		}
	}
	require.NoError(t, slow.CloseSend())
}

// withUsers creates two users, of whom each may read its own prefix, and enables authentication. It returns their
// tokens and that of root.
func (r *rig) withUsers() map[string]string {
	r.t.Helper()
	c := r.client(r.member)
	do := func(err error) { r.t.Helper(); require.NoError(r.t, err) }
	for _, user := range []string{"root", "alice", "bob"} {
		_, err := c.UserAdd(r.ctx, user, user)
		do(err)
		_, err = c.RoleAdd(r.ctx, user)
		do(err)
		if user != "root" {
			_, err = c.RoleGrantPermission(r.ctx, user, user+"/", client.PrefixEnd(user+"/"), client.PermReadWrite)
			do(err)
		}
		_, err = c.UserGrantRole(r.ctx, user, user)
		do(err)
	}
	_, err := c.AuthEnable(r.ctx)
	do(err)
	tokens := map[string]string{}
	for _, user := range []string{"root", "alice", "bob"} {
		res := &etcdserverpb.AuthenticateResponse{}
		do(r.conn.Invoke(r.ctx, "/etcdserverpb.Auth/Authenticate", &etcdserverpb.AuthenticateRequest{Name: user, Password: user}, res))
		tokens[user] = res.Token
	}
	return tokens
}

func TestWatch_IsSharedWithinOneIdentityOnly(t *testing.T) {
	r := newRig(t)
	tokens := r.withUsers()
	alice := r.watch(tokens["alice"])
	alice.create(watchOf("alice/k"))
	for _, who := range []string{tokens["bob"], "", "none.1"} {
		refused := r.watch(who).create(watchOf("alice/k"))
		require.True(t, refused.Canceled, "a watch of another user is no door")
		require.NotEmpty(t, refused.CancelReason)
	}
	root := r.watch(tokens["root"])
	root.create(watchOf("alice/k"))

	as := func(user string) *client.Client {
		return r.client(r.proxy, func(c *client.Config) { c.Token = tokens[user] })
	}
	_, err := as("alice").Put(r.ctx, "alice/k", "v")
	require.NoError(t, err)
	require.Equal(t, []string{"alice/k=v@2"}, alice.events(1))
	require.Equal(t, []string{"alice/k=v@2"}, root.events(1))

	_, err = as("root").RoleRevokePermission(r.ctx, "alice", "alice/", client.PrefixEnd("alice/"))
	require.NoError(t, err)
	require.True(t, alice.next().Canceled, "the right has ended, and so has the watch")
	_, err = as("root").Put(r.ctx, "alice/k", "secret")
	require.NoError(t, err)
	require.Equal(t, []string{"alice/k=secret@3"}, root.events(1))
	require.True(t, r.watch(tokens["alice"]).create(watchOf("alice/k")).Canceled)
}

func TestClose_EndsStreams(t *testing.T) {
	r := newRig(t)
	p, address := startProxy(t, r.member)
	r.conn = r.dial(address)
	s := r.watch("")
	s.create(watchOf("k"))
	took := member.Stopwatch(t)
	require.NoError(t, p.Close())
	require.Less(t, took(), drainTimeout)
	require.Equal(t, status.Error(errs.Status(errs.Stopped)).Error(), s.RecvMsg(&etcdserverpb.WatchResponse{}).Error())
}

func TestClose_EndsCallsThatWaitForEver(t *testing.T) {
	begun := make(chan struct{}, len(unbounded))
	r := to(t, fakeMember(t, func(s grpc.ServerStream) error {
		if path, _ := grpc.MethodFromServerStream(s); unbounded[path] {
			begun <- struct{}{}
		}
		return hangs(s)
	}))
	var calls []grpc.ClientStream
	for path := range unbounded {
		s, err := r.conn.NewStream(r.ctx, bidi, path)
		require.NoError(t, err)
		require.NoError(t, s.SendMsg(&emptypb.Empty{}))
		require.NoError(t, s.CloseSend())
		calls = append(calls, s)
		select {
		case <-begun:
		case <-s.Context().Done():
			t.Fatal(path, "has not reached the member")
		}
	}
	require.NoError(t, r.p.Close())
	for _, s := range calls {
		require.EqualError(t, s.RecvMsg(&emptypb.Empty{}), status.Error(errs.Status(errs.Stopped)).Error())
	}
}

// Watchers of one key may share a request to the member, which begins with the earliest. If its events were compacted, that
// concerns no other watcher.
func TestWatch_ACompactionEndsOnlyWatchersThatNeedIt(t *testing.T) {
	r := newRig(t)
	c := r.client(r.proxy)
	for i := range 9 {
		_, err := c.Put(r.ctx, "k", fmt.Sprint(i)) // revisions 2 to 10
		require.NoError(t, err)
	}
	_, err := c.Compact(r.ctx, 6)
	require.NoError(t, err)
	s := r.watch("")
	for id, start := range []int64{10, 3, 9} { // the last two wait for the answer to the first
		s.ask(&etcdserverpb.WatchCreateRequest{Key: []byte("k"), WatchId: int64(id + 1), StartRevision: start})
	}
	var got []int64
	ended := false
	for !ended || len(got) < 2 {
		res := s.next()
		if res.Canceled {
			require.Equal(t, int64(2), res.WatchId)
			require.Equal(t, int64(6), res.CompactRevision)
			ended = true
		}
		for _, e := range res.Events {
			if res.WatchId == 3 {
				got = append(got, e.Kv.ModRevision)
			}
		}
	}
	require.Equal(t, []int64{9, 10}, got)
	require.Eventually(t, func() bool { return r.atMember(watchers) == 1 }, time.Minute, 10*time.Millisecond, "the member keeps the canceled watch")
}

// lost answers watches as a member does that is cut off from the others: there are no events. begun counts the watches.
func lost(begun *atomic.Int64) func(grpc.ServerStream) error {
	return func(s grpc.ServerStream) error {
		r := &etcdserverpb.WatchRequest{}
		if err := s.RecvMsg(r); err != nil {
			return err
		}
		begun.Add(1)
		created := &etcdserverpb.WatchResponse{Header: &etcdserverpb.ResponseHeader{Revision: 1}, WatchId: r.GetCreateRequest().GetWatchId(), Created: true}
		if err := s.SendMsg(created); err != nil {
			return err
		}
		if md, _ := metadata.FromIncomingContext(s.Context()); len(md.Get("hasleader")) > 0 {
			return status.Error(errs.Status(errs.NoLeader))
		}
		<-s.Context().Done()
		return s.Context().Err()
	}
}

// A member that is cut off from the others keeps calls until they time out, unless they require a leader.
func TestRelay_AMemberThatIsCutOff(t *testing.T) {
	r := newRig(t)
	var refused atomic.Int64
	other := fakeMember(t, func(s grpc.ServerStream) error {
		if md, _ := metadata.FromIncomingContext(s.Context()); len(md.Get("hasleader")) == 0 {
			return hangs(s)
		}
		refused.Add(1)
		return status.Error(errs.Status(errs.NoLeader))
	})
	_, address := startProxy(t, r.member, func(c *Config) { c.Endpoints = append(c.Endpoints, other) })
	c := r.client(address)
	put := func() error {
		ctx, cancel := context.WithTimeout(r.ctx, 5*time.Second)
		defer cancel()
		_, err := c.Put(ctx, "k", "v")
		return err
	}
	require.Eventually(t, func() bool {
		_ = put()
		return refused.Load() > 0
	}, time.Minute, 10*time.Millisecond, "the proxy connects with both members")
	for range 100 {
		require.NoError(t, put())
	}
	for range 10 { // these calls take another path
		ctx, cancel := context.WithTimeout(r.ctx, 30*time.Second)
		_, err := c.Put(ctx, "k", strings.Repeat("v", 100<<10))
		require.NoError(t, err)
		_, err = c.Authenticate(ctx, "user", "password")
		require.ErrorIs(t, err, errs.AuthNotEnabled)
		cancel()
		code, text := r.get(address, "/health")
		require.Equal(t, http.StatusOK, code, text)
	}
}

func TestMetrics_FailIfTheMemberStopsInTheMiddle(t *testing.T) {
	dying := member.StartHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "1000")
		fmt.Fprintln(w, "etcd_server_has_leader 1")
	}))
	defer dying.Close()
	_, address := startProxy(t, dying.Listener.Addr().String())
	res, err := http.Get("http://" + address + "/metrics")
	if err == nil {
		defer res.Body.Close()
		_, err = io.ReadAll(res.Body)
	}
	require.Error(t, err)
}

func TestMetrics_ComeFromAMemberThatAnswers(t *testing.T) {
	r := newRig(t)
	silent, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	defer silent.Close()
	_, address := startProxy(t, silent.Addr().String(), func(c *Config) { c.Endpoints = append(c.Endpoints, r.member) })
	code, text := r.get(address, "/metrics")
	require.Equal(t, http.StatusOK, code, text)
}

func TestWatch_LeavesAMemberThatIsCutOff(t *testing.T) {
	r := newRig(t)
	var begun atomic.Int64
	other := fakeMember(t, lost(&begun))
	_, address := startProxy(t, r.member, func(c *Config) { c.Endpoints = append(c.Endpoints, other) })
	r.conn = r.dial(address)
	var all []*watchStream
	for begun.Load() == 0 { // members take turns
		s := r.watch(fmt.Sprint(len(all))) // with a token of its own it shares no watch
		s.create(watchOf("k"))
		all = append(all, s)
	}
	_, err := r.client(r.member).Put(r.ctx, "k", "v")
	require.NoError(t, err)
	for _, s := range all {
		require.Equal(t, []string{"k=v@2"}, s.events(1))
	}
}

// A client continues behind the revision of a progress response, so there is none below the start of a watcher.
func TestWatch_NoProgressBelowAWatcherThatBeginsLater(t *testing.T) {
	r := newRig(t)
	s := r.watch("")
	s.create(watchOf("k"))
	s.create(&etcdserverpb.WatchCreateRequest{Key: []byte("k"), StartRevision: 100})
	s.askProgress()
	time.Sleep(2 * progressAgain)
	_, err := r.client(r.proxy).Put(r.ctx, "k", "v")
	require.NoError(t, err)
	require.Len(t, s.next().Events, 1)
}

// A member that is cut off from the others answers requests for progress, but with old revisions.
func TestWatch_AMemberThatLagsIsAskedNowAndThen(t *testing.T) {
	r := newRig(t)
	s := r.watch("")
	s.create(watchOf("k"))
	r.p.sawRevision(100) // of another member
	s.askProgress()
	began := time.Now()
	time.Sleep(3 * progressAgain)
	asked := r.atMember(`grpc_server_msg_received_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}`)
	require.Less(t, asked, 7+int(time.Since(began)/progressAgain))
}

func TestWatch_SkipsProgressNotificationsWithoutRoom(t *testing.T) {
	const notifications, window = 30_000, 64 << 10
	notifies := func(s grpc.ServerStream) error {
		r := &etcdserverpb.WatchRequest{}
		if err := s.RecvMsg(r); err != nil {
			return err
		}
		for i := int64(0); i <= notifications; i++ {
			if err := s.SendMsg(&etcdserverpb.WatchResponse{
				Header:  &etcdserverpb.ResponseHeader{ClusterId: 1 << 63, MemberId: 1 << 63, Revision: i + 1},
				WatchId: r.GetCreateRequest().GetWatchId(), Created: i == 0, Canceled: i == notifications,
			}); err != nil {
				return err
			}
		}
		return hangs(s)
	}
	for name, start := range map[string]int64{"shared": 0, "catching up": 1} {
		t.Run(name, func(t *testing.T) {
			p, address := startProxy(t, fakeMember(t, notifies))
			conn, err := grpc.NewClient("passthrough:///"+address,
				grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(window))
			require.NoError(t, err)
			defer conn.Close()
			s := (&rig{t: t, ctx: t.Context(), conn: conn}).watch("")
			s.create(&etcdserverpb.WatchCreateRequest{Key: []byte("k"), StartRevision: start, ProgressNotify: true})
			require.Eventually(t, func() bool { return p.seen.Load() > notifications }, time.Minute, 10*time.Millisecond)
			queued := 0
			for res := s.next(); !res.Canceled; res = s.next() {
				queued += res.SizeVT()
			}
			require.Positive(t, queued)
			require.LessOrEqual(t, queued, budget+window)
		})
	}
}
