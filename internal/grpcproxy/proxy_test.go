package grpcproxy

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/api/electionpb"
	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/lockpb"
	"etcd.alt/client"
	"etcd.alt/client/concurrency"
	"etcd.alt/internal/caller"
	"etcd.alt/test/member"
)

func TestProxy_PassesAllKindsOfCallsOn(t *testing.T) {
	r := newRig(t)
	c := r.client(r.proxy)
	large := strings.Repeat("x", 1_000_000)
	for i := range 5 {
		_, err := c.Put(r.ctx, fmt.Sprint("k", i), large)
		require.NoError(t, err)
	}
	all, err := c.Get(r.ctx, "k", client.WithPrefix())
	require.NoError(t, err)
	require.Len(t, all.Kvs, 5)
	require.Equal(t, large, string(all.Kvs[4].Value))
	n := 0
	for part, err := range c.GetStream(r.ctx, "k", client.WithPrefix()) {
		require.NoError(t, err)
		n += len(part.Kvs)
	}
	require.Equal(t, 5, n)
	_, err = c.Put(r.ctx, "", "v")
	require.ErrorIs(t, err, errs.EmptyKey)
	_, err = c.Put(r.ctx, "k", strings.Repeat("x", 2_000_000))
	require.Equal(t, codes.ResourceExhausted, status.Code(err))

	session, err := concurrency.NewSession(r.ctx, c)
	require.NoError(t, err)
	locked := &lockpb.LockResponse{}
	require.NoError(t, r.conn.Invoke(r.ctx, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l"), Lease: int64(session.Lease())}, locked))
	require.Equal(t, fmt.Sprintf("l/%x", int64(session.Lease())), string(locked.Key))
	require.NoError(t, session.Close(r.ctx))

	snapshot, err := c.Snapshot(r.ctx)
	require.NoError(t, err)
	size, err := io.Copy(io.Discard, snapshot)
	require.NoError(t, err)
	require.Greater(t, size, int64(5_000_000))
	list, err := c.MemberList(r.ctx)
	require.NoError(t, err)
	require.NotZero(t, list.Members[0].ID, "the list is the member's")
}

// deafCalls makes calls over a connection that takes no answer beyond HTTP/2's first window.
func deafCalls(t *testing.T, address, path string, request []byte, calls int) {
	t.Helper()
	c, err := net.Dial("tcp", address)
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	var out bytes.Buffer
	out.WriteString(http2.ClientPreface)
	f := http2.NewFramer(&out, nil)
	require.NoError(t, f.WriteSettings())
	block := caller.HeaderBlock(false, path, nil)
	for i := range calls {
		id := uint32(2*i + 1)
		require.NoError(t, f.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block, EndHeaders: true}))
		message := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(request))), request...)
		require.NoError(t, f.WriteData(id, true, message))
	}
	_, err = c.Write(out.Bytes())
	require.NoError(t, err)
	go io.Copy(io.Discard, c) // without any credit
}

func TestProxy_AClientThatDoesNotReadTakesLittleMemory(t *testing.T) {
	const calls, size, most = 50, 5_000_000, 40 << 20
	r := newRig(t)
	c := r.client(r.proxy)
	for i := range 100 {
		_, err := c.Put(r.ctx, fmt.Sprint("k", i), strings.Repeat("x", size/100))
		require.NoError(t, err)
	}
	inUse := func() int {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	before := inUse()
	deafCalls(t, r.proxy, rangePath, encoded(t, &etcdserverpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}), calls)
	require.Eventually(t, func() bool {
		_, counts := r.get(r.proxy, "/proxy/metrics")
		return strings.Contains(counts, fmt.Sprintf("grpc_server_started_total{grpc_method=%q,grpc_service=%q,grpc_type=%q} %d\n", "Range", "etcdserverpb.KV", "unary", calls))
	}, time.Minute, 10*time.Millisecond)
	for range 5 {
		time.Sleep(50 * time.Millisecond)
		require.Less(t, inUse()-before, most, "all answers take %d bytes", calls*size)
	}
	// Others are served, also if they ask for more than there is room for at once.
	var tasks sync.WaitGroup
	for range calls / 2 {
		tasks.Go(func() {
			if got, err := c.Get(r.ctx, "k1", client.WithPrefix()); err != nil || len(got.Kvs) != 11 {
				t.Errorf("%v: %d keys", err, len(got.Kvs))
			}
		})
	}
	tasks.Wait()
}

func TestKeepAlive_IsSharedByAllStreamsOfAnIdentity(t *testing.T) {
	r := newRig(t)
	lease, err := r.client(r.member).Grant(r.ctx, 60)
	require.NoError(t, err)
	const streams, each = 20, 50
	atMember := func() (opened, requests int) {
		return r.atMember(`grpc_server_started_total{grpc_method="LeaseKeepAlive",grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"}`),
			r.atMember(`grpc_server_msg_received_total{grpc_method="LeaseKeepAlive",grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"}`)
	}
	// The proxy leaves a member that needs a second for an answer, as on a busy machine. Then the test begins again.
	for began := time.Now(); ; {
		opened, requests := atMember()
		r.renewAll(streams, each, lease.ID)
		openedNow, requestsNow := atMember()
		if openedNow-opened <= 1 && requestsNow-requests < streams*each {
			break
		}
		require.Less(t, time.Since(began), time.Minute, "%d streams and %d requests", openedNow-opened, requestsNow-requests)
	}
}

// renewAll renews a lease over several streams at once. One request of each stream is for another lease, which does not exist.
func (r *rig) renewAll(streams, each int, lease int64) {
	r.t.Helper()
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	var tasks sync.WaitGroup
	defer tasks.Wait()
	for range streams {
		s, err := r.conn.NewStream(ctx, bidi, keepAlivePath)
		require.NoError(r.t, err)
		tasks.Go(func() {
			for i := range each {
				id := lease
				if i == each/2 {
					id = 12345
				}
				res := &etcdserverpb.LeaseKeepAliveResponse{}
				if err := s.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: id}); err != nil {
					r.t.Error(err)
				}
				if err := s.RecvMsg(res); err != nil || res.ID != id || (res.TTL == 60) != (id == lease) {
					r.t.Errorf("%v: %v", err, res)
				}
			}
		})
	}
}

func TestKeepAlive_ARefusalConcernsOneLeaseOnly(t *testing.T) {
	r := newRig(t)
	tokens := r.withUsers()
	root := r.client(r.proxy, func(c *client.Config) { c.Token = tokens["root"] })
	leases := map[string]int64{}
	for _, user := range []string{"alice", "bob"} {
		lease, err := root.Grant(r.ctx, 60)
		require.NoError(t, err)
		_, err = root.Put(r.ctx, user+"/k", "v", client.WithLease(client.LeaseID(lease.ID)))
		require.NoError(t, err)
		leases[user] = lease.ID
	}
	ctx := metadata.AppendToOutgoingContext(r.ctx, "token", tokens["alice"])
	open := func() grpc.ClientStream {
		s, err := r.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, keepAlivePath)
		require.NoError(t, err)
		return s
	}
	good, bad := open(), open()
	for range 20 {
		res := &etcdserverpb.LeaseKeepAliveResponse{}
		require.NoError(t, good.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: leases["alice"]}))
		require.NoError(t, bad.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: leases["bob"]}))
		require.Equal(t, codes.PermissionDenied, status.Code(bad.RecvMsg(res)))
		require.NoError(t, good.RecvMsg(res))
		require.Equal(t, int64(60), res.TTL)
		bad = open()
	}
}

func TestNamespace_IsTheWholeForClients(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Namespace = "ns/" })
	inside, outside := r.client(r.proxy), r.client(r.member)
	for _, key := range []string{"a", "ns/a", "ns0", "z"} {
		_, err := outside.Put(r.ctx, key, "outside")
		require.NoError(t, err)
	}
	watched := inside.Watch(r.ctx, "", client.WithFromKey(), client.WithRev(2), client.WithPrevKV())
	_, err := inside.Put(r.ctx, "b", "inside", client.WithPrevKV())
	require.NoError(t, err)
	got, err := outside.Get(r.ctx, "ns/b")
	require.NoError(t, err)
	require.Equal(t, "inside", string(got.Kvs[0].Value))

	for _, options := range [][]client.OpOption{{client.WithFromKey()}, {client.WithPrefix()}, {client.WithPrefix(), client.WithSerializable()}} {
		all, err := inside.Get(r.ctx, "", options...)
		require.NoError(t, err)
		require.Len(t, all.Kvs, 2)
		require.Equal(t, "a", string(all.Kvs[0].Key))
	}
	txn, err := inside.Txn().If(client.Compare(client.Value("a"), "=", "outside")).
		Then(client.OpGet("a"), client.OpTxn(nil, []client.Op{client.OpPut("c", "v")}, nil), client.OpDelete("b", client.WithPrevKV())).Commit(r.ctx)
	require.NoError(t, err)
	require.True(t, txn.Succeeded)
	require.Equal(t, "a", string(txn.Responses[0].GetResponseRange().Kvs[0].Key))
	require.Equal(t, "b", string(txn.Responses[2].GetResponseDeleteRange().PrevKvs[0].Key))
	var events []string
	for len(events) < 4 {
		for _, e := range (<-watched).Events {
			events = append(events, fmt.Sprintf("%v %s", e.Type, e.Kv.Key))
		}
	}
	require.Equal(t, []string{"PUT a", "PUT b", "PUT c", "DELETE b"}, events)

	lease, err := outside.Grant(r.ctx, 60)
	require.NoError(t, err)
	for _, c := range []*client.Client{inside, outside} {
		_, err := c.Put(r.ctx, "leased", "v", client.WithLease(client.LeaseID(lease.ID)))
		require.NoError(t, err)
	}
	ttl, err := inside.TimeToLive(r.ctx, client.LeaseID(lease.ID), client.WithAttachedKeys())
	require.NoError(t, err)
	require.Equal(t, [][]byte{[]byte("leased")}, ttl.Keys)

	won := &electionpb.CampaignResponse{}
	require.NoError(t, r.conn.Invoke(r.ctx, "/v3electionpb.Election/Campaign", &electionpb.CampaignRequest{Name: []byte("e"), Lease: lease.ID, Value: []byte("me")}, won))
	require.Equal(t, "e", string(won.Leader.Name))
	leader := &electionpb.LeaderResponse{}
	require.NoError(t, r.conn.Invoke(r.ctx, "/v3electionpb.Election/Leader", &electionpb.LeaderRequest{Name: []byte("e")}, leader))
	require.Equal(t, won.Leader.Key, leader.Kv.Key)
	require.NoError(t, r.conn.Invoke(r.ctx, "/v3electionpb.Election/Resign", &electionpb.ResignRequest{Leader: won.Leader}, &electionpb.ResignResponse{}))

	keyless := &electionpb.ProclaimRequest{Leader: &electionpb.LeaderKey{Name: []byte("e")}}
	require.ErrorContains(t, r.conn.Invoke(r.ctx, "/v3electionpb.Election/Proclaim", keyless, &electionpb.ProclaimResponse{}), "key is not provided")
	_, err = inside.Put(r.ctx, "", "v")
	require.ErrorIs(t, err, errs.EmptyKey)
	_, err = inside.Delete(r.ctx, "", client.WithFromKey())
	require.NoError(t, err)
	rest, err := outside.Get(r.ctx, "", client.WithFromKey(), client.WithKeysOnly())
	require.NoError(t, err)
	var left []string
	for _, kv := range rest.Kvs {
		left = append(left, string(kv.Key))
	}
	require.Equal(t, []string{"a", "leased", "ns0", "z"}, left, "nothing outside is deleted")
}

func TestRoster_HasTheProxiesOfAPrefix(t *testing.T) {
	r := newRig(t)
	var rosters []*Roster
	for _, address := range []string{"10.0.0.1:1", "10.0.0.2:1"} {
		one := &Roster{Prefix: "proxies", Address: address, TTL: 60, Client: r.client(r.member), Logger: r.p.logger}
		var tasks sync.WaitGroup
		ctx, stop := context.WithCancel(r.ctx)
		tasks.Go(func() { one.Run(ctx) })
		t.Cleanup(func() {
			stop()
			tasks.Wait()
		})
		rosters = append(rosters, one)
	}
	_, address := startProxy(t, r.member, func(c *Config) { c.Roster = rosters[0] })
	c := r.client(address)
	require.Eventually(t, func() bool {
		list, err := c.MemberList(r.ctx)
		require.NoError(t, err)
		return len(list.Members) == 2 && list.Members[1].ClientURLs[0] == "10.0.0.2:1"
	}, time.Minute, 10*time.Millisecond)
	got, err := c.Get(r.ctx, "proxies/10.0.0.1:1")
	require.NoError(t, err)
	require.Regexp(t, `^\{"Op":0,"Addr":"10.0.0.1:1","Metadata":"\{\\"name\\":\\".+\\"\}"\}$`, string(got.Kvs[0].Value))

	_, err = c.Delete(r.ctx, "proxies/", client.WithPrefix())
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		got, err := c.Get(r.ctx, "proxies/", client.WithPrefix())
		return err == nil && got.Count == 2
	}, time.Minute, 10*time.Millisecond, "the proxies register again")
}

func TestWeb(t *testing.T) {
	r := newRig(t)
	for _, path := range []string{"/health", "/proxy/health"} {
		code, body := r.get(r.proxy, path)
		require.Equal(t, http.StatusOK, code)
		require.Equal(t, `{"health":"true","reason":""}`, body)
	}
	_, body := r.get(r.proxy, "/metrics")
	require.Contains(t, body, "etcd_server_has_leader 1", "these are the member's")
	_, body = r.get(r.proxy, "/proxy/metrics")
	require.Contains(t, body, `grpc_server_started_total{grpc_method="Range"`)
	code, _ := r.get(r.proxy, "/debug/pprof/cmdline")
	require.Equal(t, http.StatusNotFound, code)

	res, err := http.Post("http://"+r.proxy+"/v3/kv/put", "application/json", strings.NewReader(`{"key":"Zm9v","value":"YmFy"}`))
	require.NoError(t, err)
	res.Body.Close()
	require.Equal(t, http.StatusOK, res.StatusCode)
	foreign, err := http.NewRequest(http.MethodPost, "http://"+r.proxy+"/v3/kv/put", strings.NewReader(`{"key":"Zm9v"}`))
	require.NoError(t, err)
	foreign.Header.Set("Origin", "http://evil.test")
	res, err = http.DefaultClient.Do(foreign)
	require.NoError(t, err)
	res.Body.Close()
	require.Equal(t, http.StatusForbidden, res.StatusCode)

	_, alone := startProxy(t, "127.0.0.1:1")
	code, body = r.get(alone, "/health")
	require.Equal(t, http.StatusServiceUnavailable, code)
	require.Contains(t, body, `"health":"false"`)
}

// fakeMember answers all calls with handle.
func fakeMember(t *testing.T, handle func(grpc.ServerStream) error, options ...grpc.ServerOption) string {
	t.Helper()
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	s := grpc.NewServer(append(options, grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error { return handle(stream) }))...)
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.Serve(l)
	}()
	t.Cleanup(func() {
		s.Stop()
		<-done
	})
	return l.Addr().String()
}

func hangs(s grpc.ServerStream) error {
	<-s.Context().Done()
	return s.Context().Err()
}

// A watch is created, and one in the past as well, though one of the members hangs.
func TestWatch_LeavesAMemberThatHangs(t *testing.T) {
	works := fakeMember(t, func(s grpc.ServerStream) error {
		for {
			var r etcdserverpb.WatchRequest
			if err := s.RecvMsg(&r); err != nil {
				return err
			}
			if create := r.GetCreateRequest(); create != nil {
				if err := s.SendMsg(&etcdserverpb.WatchResponse{Header: &etcdserverpb.ResponseHeader{Revision: 5000}, WatchId: create.WatchId, Created: true}); err != nil {
					return err
				}
			}
		}
	})
	p, address := startProxy(t, fakeMember(t, hangs), func(c *Config) { c.Endpoints = append(c.Endpoints, works) })
	p.sawRevision(5000)
	r := &rig{t: t}
	r.conn = r.dial(address)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r.ctx = ctx
	var all []*watchStream
	for i := range 8 { // each with a stream of its own to either member
		s := r.watch(fmt.Sprint("user", i))
		s.ask(&etcdserverpb.WatchCreateRequest{Key: []byte("k"), StartRevision: int64(i % 2)})
		all = append(all, s)
	}
	for _, s := range all {
		require.True(t, s.next().Created)
	}
}

// Leases outlive a member that hangs.
func TestKeepAlive_LeavesAMemberThatHangs(t *testing.T) {
	works := fakeMember(t, func(s grpc.ServerStream) error {
		for {
			var r etcdserverpb.LeaseKeepAliveRequest
			if err := s.RecvMsg(&r); err != nil {
				return err
			}
			if err := s.SendMsg(&etcdserverpb.LeaseKeepAliveResponse{ID: r.ID, TTL: 10}); err != nil {
				return err
			}
		}
	})
	_, proxy := startProxy(t, fakeMember(t, hangs), func(c *Config) { c.Endpoints = append(c.Endpoints, works) })
	conn, err := grpc.NewClient("passthrough:///"+proxy, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var tasks sync.WaitGroup
	for i := range int64(4) { // each with a shared stream of its own, to either member
		tasks.Go(func() {
			s, err := conn.NewStream(metadata.AppendToOutgoingContext(ctx, "token", fmt.Sprint(i)), bidi, keepAlivePath)
			if err == nil {
				err = s.SendMsg(&etcdserverpb.LeaseKeepAliveRequest{ID: i + 1})
			}
			var answer etcdserverpb.LeaseKeepAliveResponse
			if err == nil {
				err = s.RecvMsg(&answer)
			}
			if err != nil || answer.ID != i+1 {
				t.Errorf("lease %d: %v, %v", i+1, &answer, err)
			}
		})
	}
	tasks.Wait()
}

// The member list may have URLs that the proxy's connections do not fit.
func TestSetEndpoints_KeepsThoseThatWork(t *testing.T) {
	r := newRig(t)
	require.ErrorContains(t, r.p.SetEndpoints([]string{"https://" + r.member}), "one uses TLS")
	_, err := r.client(r.proxy).Put(r.ctx, "k", "v")
	require.NoError(t, err)
}
