package server

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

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
