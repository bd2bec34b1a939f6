package server

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/electionpb"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
)

// shape describes the keys of a reply: name, size of the value, mod revision.
func shape(kvs []*mvccpb.KeyValue) (s []string) {
	for _, kv := range kvs {
		s = append(s, fmt.Sprintf("%s %d@%d", kv.Key, len(kv.Value), kv.ModRevision))
	}
	return s
}

// Each result of a transaction has the state at the place of its operation, also in nested
// transactions and large responses. Writes and compactions of other clients do not change
// it.
func TestTxn_LargeAnswerIsOfTheEntryThatMadeIt(t *testing.T) {
	m := start(t, testConfig(t))
	defer m.Close()
	conn := dial(t, m)
	value := func(n int) []byte { return make([]byte, n) }
	const size = 300 << 10
	for i := range 4 { // revisions 2 to 5
		_, err := call[pb.PutResponse](t, conn, "KV/Put", &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i), Value: value(size + i)})
		require.NoError(t, err)
	}
	all := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{
		rangeOp(all),
		putOp(&pb.PutRequest{Key: []byte("k1"), Value: value(7), PrevKv: true}),
		rangeOp(all),
		nested([]*pb.RequestOp{
			deleteOp(&pb.DeleteRangeRequest{Key: []byte("k2"), RangeEnd: []byte("l"), PrevKv: true}),
			rangeOp(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), SortOrder: pb.RangeRequest_DESCEND, SortTarget: pb.RangeRequest_VALUE, Limit: 1}),
		}, nil),
		rangeOp(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: 4}),
	}}
	// This client reads nothing until others have written and compacted.
	slow, err := grpc.NewClient("passthrough:///"+m.ClientAddresses()[0].String(), grpc.WithTransportCredentials(plain()),
		grpc.WithInitialWindowSize(1<<16), grpc.WithInitialConnWindowSize(1<<16))
	require.NoError(t, err)
	defer slow.Close()
	stream, err := slow.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/etcdserverpb.KV/Txn", grpc.MaxCallRecvMsgSize(1<<30))
	require.NoError(t, err)
	require.NoError(t, stream.SendMsg(txn))
	require.NoError(t, stream.CloseSend())
	require.Eventually(t, func() bool { return m.state.View().Keys.Revision >= 6 }, time.Minute, time.Millisecond)
	last := int64(0)
	for i := range 4 {
		res, err := call[pb.PutResponse](t, conn, "KV/Put", &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i), Value: value(1)})
		require.NoError(t, err)
		last = res.Header.Revision
	}
	_, err = call[pb.CompactionResponse](t, conn, "KV/Compact", &pb.CompactionRequest{Revision: last})
	require.NoError(t, err)
	time.Sleep(100 * time.Millisecond) // until the sweep has run

	res := &pb.TxnResponse{}
	require.NoError(t, stream.RecvMsg(res))
	require.True(t, res.Succeeded)
	require.EqualValues(t, 6, res.Header.Revision)
	before := []string{"k0 307200@2", "k1 307201@3", "k2 307202@4", "k3 307203@5"}
	op := res.Responses
	require.Equal(t, before, shape(op[0].GetResponseRange().Kvs))
	require.EqualValues(t, 4, op[0].GetResponseRange().Count)
	require.Equal(t, before[1:2], shape([]*mvccpb.KeyValue{op[1].GetResponsePut().PrevKv}))
	require.Equal(t, []string{before[0], "k1 7@6", before[2], before[3]}, shape(op[2].GetResponseRange().Kvs))
	inner := op[3].GetResponseTxn().Responses
	require.EqualValues(t, 2, inner[0].GetResponseDeleteRange().Deleted)
	require.Equal(t, before[2:], shape(inner[0].GetResponseDeleteRange().PrevKvs))
	require.Equal(t, before[:1], shape(inner[1].GetResponseRange().Kvs))
	require.EqualValues(t, 2, inner[1].GetResponseRange().Count)
	require.True(t, inner[1].GetResponseRange().More)
	require.Equal(t, before[:3], shape(op[4].GetResponseRange().Kvs))
}

// A transaction with a response that is too large for a message is refused before it changes
// anything.
func TestTxn_RefusesAnAnswerThatCannotBeSent(t *testing.T) {
	m := start(t, testConfig(t))
	defer m.Close()
	conn := dial(t, m)
	for i := range 20 {
		_, err := call[pb.PutResponse](t, conn, "KV/Put", &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i), Value: make([]byte, 1<<20)})
		require.NoError(t, err)
	}
	all := rangeOp(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
	var ops []*pb.RequestOp
	for range 110 { // 2.2 GB
		ops = append(ops, all)
	}
	revision := m.state.View().Keys.Revision
	mark := putOp(&pb.PutRequest{Key: []byte("mark")})
	var touch []*pb.RequestOp
	for i := range 20 {
		touch = append(touch, putOp(&pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i), IgnoreValue: true}))
	}
	touched := rangeOp(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), MinModRevision: revision + 1})
	for name, txn := range map[string]*pb.TxnRequest{
		"reads":    {Success: ops},
		"own puts": {Success: append(touch, slices.Repeat([]*pb.RequestOp{touched}, 105)...)},
		"writes":   {Success: append([]*pb.RequestOp{mark}, ops...)},
		"nested":   {Success: []*pb.RequestOp{mark, nested(ops[:60], nil), nested(ops[60:], nil)}},
	} {
		_, err := call[pb.TxnResponse](t, conn, "KV/Txn", txn)
		require.Equal(t, codes.ResourceExhausted, status.Code(err), "%s: %v", name, err)
		require.ErrorContains(t, err, "trying to send message larger than max", name)
		require.Equal(t, revision, m.state.View().Keys.Revision, name)
	}
	// The other branch, which is not taken, may be of any size.
	_, err := call[pb.TxnResponse](t, conn, "KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{mark}, Failure: ops})
	require.NoError(t, err)
	// Only the keys that a limit or a filter leaves count. The key k is small, the first, and the newest.
	require.NoError(t, put(t, conn, "k", 1))
	revision = m.state.View().Keys.Revision
	for name, few := range map[string]*pb.RangeRequest{
		"sorted":       {Limit: 1, SortOrder: pb.RangeRequest_DESCEND, SortTarget: pb.RangeRequest_MOD},
		"filtered":     {MinModRevision: revision},
		"old revision": {Limit: 1, Revision: revision},
	} {
		few.Key, few.RangeEnd = []byte("k"), []byte("l")
		ops := append(slices.Repeat([]*pb.RequestOp{rangeOp(few)}, 110), mark)
		res, err := call[pb.TxnResponse](t, conn, "KV/Txn", &pb.TxnRequest{Success: ops})
		require.NoError(t, err, name)
		require.Len(t, res.Responses[109].GetResponseRange().Kvs, 1, name)
	}
}

// If a client does not read, the member holds only a limited part of the replies, for each
// method with large replies.
func TestReplies_UnreadMemoryIsLimitedForEachMethod(t *testing.T) {
	if raceDetector {
		t.Skip("the test measures memory")
	}
	m := start(t, testConfig(t))
	defer m.Close()
	conn := dial(t, m)
	const size = 500 << 10
	_, err := call[pb.PutResponse](t, conn, "KV/Put", &pb.PutRequest{Key: []byte("e/1"), Value: make([]byte, size)})
	require.NoError(t, err)
	reads := rangeOp(&pb.RangeRequest{Key: []byte("e/1")})
	granting := dialFrames(t, m)
	const leases = 8000
	for i := range uint32(leases) {
		granting.call(2*i+1, "/etcdserverpb.Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 1<<60 + int64(i), TTL: 10_000})
	}
	granting.push()
	require.Eventually(t, func() bool { return m.state.View().Leases.Len() == leases }, time.Minute, 10*time.Millisecond)
	for _, row := range []struct {
		method string
		ask    interface{ MarshalVT() ([]byte, error) }
		calls  uint32
		most   uint64 // bytes; each put leaves its record in the member's caches, too
	}{
		{"/v3electionpb.Election/Leader", &electionpb.LeaderRequest{Name: []byte("e")}, 1000, 50 << 20},
		{"/etcdserverpb.Lease/LeaseLeases", &pb.LeaseLeasesRequest{}, 1000, 30 << 20},
		{"/etcdserverpb.KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{reads}}, 1000, 30 << 20},
		{"/etcdserverpb.KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: []byte("mark")}), reads}}, 1000, 30 << 20},
		{"/etcdserverpb.KV/Put", &pb.PutRequest{Key: []byte("e/1"), IgnoreValue: true, PrevKv: true}, 400, 80 << 20},
	} {
		t.Run(row.method, func(t *testing.T) {
			p := dialFrames(t, m)
			p.fr.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
			before, begin := heap(), started(m)
			for i := range row.calls {
				p.call(2*i+1, row.method, row.ask)
			}
			p.push()
			require.Eventually(t, func() bool { return started(m) >= begin+uint64(row.calls) }, time.Minute, 10*time.Millisecond)
			time.Sleep(time.Second) // until the member has made all replies that it may
			after := heap()
			t.Logf("%d KiB more", (int64(after)-int64(before))>>10)
			require.Less(t, after, before+row.most)
			// Other clients are served.
			_, err := call[pb.PutResponse](t, conn, "KV/Put", &pb.PutRequest{Key: []byte("other"), PrevKv: true})
			require.NoError(t, err)
		})
	}
}

func heap() uint64 {
	runtime.GC()
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return s.HeapAlloc
}
