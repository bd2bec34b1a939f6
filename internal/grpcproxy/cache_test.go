package grpcproxy

import (
	"bytes"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
)

// encoded returns a message as it is sent.
func encoded(t *testing.T, m message) []byte {
	t.Helper()
	b, err := m.MarshalVT()
	require.NoError(t, err)
	return b
}

func TestCache_ForgetsAnswersThatMayHaveChanged(t *testing.T) {
	now := time.Unix(1000, 0)
	c := newCache()
	c.now = func() time.Time { return now }
	q := question{identity{token: "a"}, "request"}
	keys := keyRange{[]byte("b"), []byte("d")}
	fill := func() {
		t.Helper()
		_, asked := c.ask(q, keys)
		c.store(q, asked, raw("answer"))
		answer, _ := c.ask(q, keys)
		require.Equal(t, raw("answer"), answer)
	}
	has := func() bool {
		answer, _ := c.ask(q, keys)
		return answer != nil
	}
	put := func(key string) []byte { return encoded(t, &etcdserverpb.PutRequest{Key: []byte(key)}) }

	fill()
	other, _ := c.ask(question{identity{token: "b"}, "request"}, keys)
	require.Nil(t, other, "an answer is for one identity")
	for _, key := range []string{"a", "d", "b\x00"[:1] + "", "c"} {
		fill()
		c.changed("/etcdserverpb.KV/Put", put(key), 0)
		require.Equal(t, key == "a" || key == "d", has(), key)
	}
	for path, request := range map[string][]byte{
		"/etcdserverpb.KV/DeleteRange": encoded(t, &etcdserverpb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte{0}}),
		"/etcdserverpb.KV/Txn": encoded(t, &etcdserverpb.TxnRequest{Failure: []*etcdserverpb.RequestOp{
			{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: &etcdserverpb.PutRequest{Key: []byte("c")}}}}}),
		"/etcdserverpb.Lease/LeaseRevoke":             nil,
		"/etcdserverpb.Auth/RoleRevokePermission":     {},
		"/etcdserverpb.KV/Put":                        nil, // was not kept
		"/v3electionpb.Election/Campaign":             {},
		"/etcdserverpb.KV/SomethingThatDoesNotExist?": {},
	} {
		fill()
		c.changed(path, request, 0)
		require.False(t, has(), path)
	}

	_, asked := c.ask(q, keys)
	c.changed("/etcdserverpb.KV/Put", put("c"), 0)
	c.store(q, asked, raw("answer from before the write"))
	require.False(t, has())

	fill()
	for range keptWrites + 1 {
		c.changed("/etcdserverpb.KV/Put", put("x"), 0)
	}
	require.False(t, has(), "too many writes to look at")

	fill()
	now = now.Add(freshness)
	require.True(t, c.idle())
	require.False(t, has())
	fill()
	now = now.Add(freshness)
	c.store(question{}, cached{at: now}, raw("x"))
	require.Equal(t, 1, c.size(), "old answers are removed")
}

func TestRange_SerializableAnswersAreCachedWithinOneIdentity(t *testing.T) {
	r := newRig(t)
	now := time.Now()
	r.p.cache.mu.Lock()
	r.p.cache.now = func() time.Time { return now } // answers stay fresh
	r.p.cache.mu.Unlock()
	tokens := r.withUsers()
	as := func(user string) *client.Client {
		return r.client(r.proxy, func(c *client.Config) { c.Token = tokens[user] })
	}
	alice, bob := as("alice"), as("bob")
	_, err := alice.Put(r.ctx, "alice/k", "v")
	require.NoError(t, err)
	for range 3 {
		res, err := alice.Get(r.ctx, "alice/k", client.WithSerializable())
		require.NoError(t, err)
		require.Equal(t, "v", string(res.Kvs[0].Value))
		_, err = bob.Get(r.ctx, "alice/k", client.WithSerializable())
		require.Error(t, err, "the answer is not for bob")
	}
	_, counts := r.get(r.proxy, "/proxy/metrics")
	require.Contains(t, counts, "\netcd_grpc_proxy_cache_hits_total 2\n")
	require.Contains(t, counts, "\netcd_grpc_proxy_cache_keys_total 1\n")
	_, err = alice.Put(r.ctx, "alice/k", "w")
	require.NoError(t, err)
	res, err := alice.Get(r.ctx, "alice/k", client.WithSerializable())
	require.NoError(t, err)
	require.Equal(t, "w", string(res.Kvs[0].Value), "a client reads its own writes")
}

func TestRange_OrderedAnswersAreNeverOlder(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Ordered = true })
	through, direct := r.client(r.proxy), r.client(r.member)
	_, err := direct.Put(r.ctx, "k", "1")
	require.NoError(t, err)
	_, err = through.Get(r.ctx, "k", client.WithSerializable())
	require.NoError(t, err)
	_, err = direct.Put(r.ctx, "k", "2")
	require.NoError(t, err)
	linearizable, err := through.Get(r.ctx, "other")
	require.NoError(t, err)
	res, err := through.Get(r.ctx, "k", client.WithSerializable())
	require.NoError(t, err)
	require.GreaterOrEqual(t, res.Header.Revision, linearizable.Header.Revision)
	require.Equal(t, "2", string(res.Kvs[0].Value))

	// A member that lags behind answers with an old revision, and is asked again.
	r.p.sawRevision(100)
	_, err = through.Get(r.ctx, "k", client.WithSerializable())
	require.NoError(t, err)
}

// The write and the range go to different members.
func TestCache_KeepsNoAnswerFromBeforeAWrite(t *testing.T) {
	c := newCache()
	c.now = func() time.Time { return time.Unix(1000, 0) }
	q, keys := question{request: "request"}, keyRange{key: []byte("k")}
	c.changed("/etcdserverpb.KV/Put", encoded(t, &etcdserverpb.PutRequest{Key: keys.key}), 10)
	for _, revision := range []int64{9, 10} {
		_, asked := c.ask(q, keys)
		c.store(q, asked, encoded(t, &etcdserverpb.RangeResponse{Header: &etcdserverpb.ResponseHeader{Revision: revision}}))
		answer, _ := c.ask(q, keys)
		require.Equal(t, revision == 10, answer != nil, revision)
	}
}

// A change of permissions has no revision, so the answer of a member that lags looks current.
func TestCache_KeepsNoAnswerFromBeforeARevocation(t *testing.T) {
	for _, method := range []string{"AuthEnable", "UserDelete", "UserChangePassword", "UserRevokeRole", "RoleDelete", "RoleGrantPermission", "RoleRevokePermission"} {
		t.Run(method, func(t *testing.T) {
			var applied atomic.Bool // by the member that answers ranges
			r := to(t, fakeMember(t, func(s grpc.ServerStream) error {
				if path, _ := grpc.MethodFromServerStream(s); path == rangePath && applied.Load() {
					return status.Error(errs.Status(errs.PermissionDenied))
				}
				return s.SendMsg(&etcdserverpb.RangeResponse{Header: &etcdserverpb.ResponseHeader{Revision: 5}})
			}))
			var seconds atomic.Int64
			r.p.cache.mu.Lock()
			r.p.cache.now = func() time.Time { return time.Unix(1000+seconds.Load(), 0) }
			r.p.cache.mu.Unlock()
			get := func() error {
				return r.conn.Invoke(r.ctx, rangePath, &etcdserverpb.RangeRequest{Key: []byte("k"), Serializable: true}, &etcdserverpb.RangeResponse{})
			}
			require.NoError(t, r.conn.Invoke(r.ctx, "/etcdserverpb.Auth/"+method, &emptypb.Empty{}, &emptypb.Empty{}))
			require.NoError(t, get())
			applied.Store(true)
			require.Equal(t, codes.PermissionDenied, status.Code(get()))

			applied.Store(false)
			seconds.Add(1)
			require.NoError(t, get())
			require.Equal(t, 1, r.p.cache.size(), "answers are cached again")
		})
	}
}

func TestCache_KeepsNoLongKeysOfWrites(t *testing.T) {
	c := newCache()
	c.now = func() time.Time { return time.Unix(1000, 0) }
	q, keys := question{request: "request"}, keyRange{key: bytes.Repeat([]byte("k"), 128<<10)}
	_, asked := c.ask(q, keys)
	c.store(q, asked, raw("answer"))
	put := encoded(t, &etcdserverpb.PutRequest{Key: keys.key})
	c.changed(putPath, put, 0)
	answer, _ := c.ask(q, keys)
	require.Nil(t, answer)

	del := encoded(t, &etcdserverpb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: keys.key})
	for range keptWrites / 2 {
		c.changed(putPath, put, 0)
		c.changed(deletePath, del, 0)
	}
	kept := 0
	for _, r := range c.writes {
		kept += cap(r.key) + cap(r.end)
	}
	require.Less(t, kept, cacheBytes/8)
}

func TestCache_CountsTokensAndKeys(t *testing.T) {
	const size = 32 << 10
	long := strings.Repeat("x", size)
	for name, one := range map[string]struct {
		by   identity
		keys keyRange
	}{
		"token":         {by: identity{token: long}},
		"authorization": {by: identity{authorization: long}},
		"key":           {keys: keyRange{key: []byte(long)}},
		"range end":     {keys: keyRange{end: []byte(long)}},
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Unix(1000, 0)
			c := newCache()
			c.now = func() time.Time { return now }
			for i := range 2 * cacheBytes / size {
				q := question{one.by, strconv.Itoa(i)}
				_, asked := c.ask(q, one.keys)
				c.store(q, asked, raw("answer"))
			}
			require.LessOrEqual(t, c.size()*size, cacheBytes)

			now = now.Add(freshness)
			c.store(question{}, cached{}, nil) // removes the old answers
			require.Zero(t, c.bytes)
		})
	}
}
