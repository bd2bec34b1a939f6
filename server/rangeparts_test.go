package server

import (
	"fmt"
	"io"
	"math"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
)

func TestRangeStream_PartsStaySmallWhenValuesGrow(t *testing.T) {
	t.Parallel()
	const small, large, limit = 70, 40, 10_000
	c := testConfig(t)
	c.MaxRequestBytes = limit
	m := start(t, c)
	defer m.Close()
	conn := dial(t, m)
	for k := range small + large {
		require.NoError(t, put(t, conn, fmt.Sprintf("k%03d", k), k/small*limit/2))
	}
	s, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/etcdserverpb.KV/RangeStream")
	require.NoError(t, err)
	require.NoError(t, s.SendMsg(&etcdserverpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}))
	require.NoError(t, s.CloseSend())
	for keys := 0; keys < small+large; {
		part := &etcdserverpb.RangeStreamResponse{}
		require.NoError(t, s.RecvMsg(part))
		require.Less(t, part.SizeVT(), 3*limit)
		keys += len(part.RangeResponse.Kvs)
	}
}

// A sort target without an order sorts ascending, over all parts. A limit selects by key first.
func TestRangeStream_SortsByATargetLikeRange(t *testing.T) {
	t.Parallel()
	const keys = 37 // several parts
	conn := dial(t, start(t, testConfig(t)))
	for i := range keys + 5 { // each target has an order of its own
		require.NoError(t, put(t, conn, fmt.Sprintf("k%02d", i*10%keys), 1+i*7%keys))
	}
	for target, name := range etcdserverpb.RangeRequest_SortTarget_name {
		for _, limit := range []int64{0, 25} {
			r := &etcdserverpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), SortTarget: etcdserverpb.RangeRequest_SortTarget(target), Limit: limit}
			want, err := call[etcdserverpb.RangeResponse](t, conn, "KV/Range", r)
			require.NoError(t, err)
			s, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/etcdserverpb.KV/RangeStream")
			require.NoError(t, err)
			require.NoError(t, s.SendMsg(r))
			require.NoError(t, s.CloseSend())
			got := &etcdserverpb.RangeResponse{}
			for {
				part := &etcdserverpb.RangeStreamResponse{}
				if err = s.RecvMsg(part); err != nil {
					break
				}
				proto.Merge(got, part.RangeResponse)
			}
			require.ErrorIs(t, err, io.EOF)
			require.True(t, proto.Equal(want, got), "%s, limit %d:\n%v\n%v", name, limit, want, got)
		}
	}
}

// Slow readers of large ranges have all heavy pins.
func TestRangeStream_SmallOneNeedsNoHeavyPin(t *testing.T) {
	t.Parallel()
	m := start(t, testConfig(t))
	defer m.Close()
	conn := dial(t, m)
	require.NoError(t, put(t, conn, "small", 10))
	require.NoError(t, put(t, conn, "large", 300<<10))
	for full := false; !full; {
		l, err := m.state.View().Keys.List(&etcdserverpb.RangeRequest{Key: []byte("large")}, 1<<20)
		require.NoError(t, err)
		defer l.Close()
		full = l.Pin(true) != nil
	}
	read := func(key string) error {
		s, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/etcdserverpb.KV/RangeStream")
		require.NoError(t, err)
		require.NoError(t, s.SendMsg(&etcdserverpb.RangeRequest{Key: []byte(key)}))
		require.NoError(t, s.CloseSend())
		return s.RecvMsg(&etcdserverpb.RangeStreamResponse{})
	}
	require.NoError(t, read("small"))
	require.ErrorContains(t, read("large"), "too many requests")
}

// The test is not parallel, because it counts the allocations of the process.
func TestRangeStream_AllocatesNoCopyOfItsParts(t *testing.T) {
	if raceDetector {
		t.Skip("the race detector makes pools drop buffers")
	}
	const keys, size = 400, 8000
	c := testConfig(t)
	c.MaxRequestBytes = 3 * size
	conn := dial(t, start(t, c))
	for k := range keys {
		require.NoError(t, put(t, conn, fmt.Sprintf("k%03d", k), size))
	}
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // the pools keep their buffers
	least := math.Inf(1)
	for range 5 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		s, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/etcdserverpb.KV/RangeStream")
		require.NoError(t, err)
		require.NoError(t, s.SendMsg(&etcdserverpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}))
		require.NoError(t, s.CloseSend())
		for err == nil {
			err = s.RecvMsg(&etcdserverpb.RangeStreamResponse{})
		}
		require.ErrorIs(t, err, io.EOF)
		runtime.ReadMemStats(&after)
		least = min(least, float64(after.TotalAlloc-before.TotalAlloc)/(keys*size))
	}
	t.Logf("%.2f bytes allocated for each byte of a value", least)
	require.Less(t, least, 1.7, "the client makes one copy")
}
