package client

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	pb "etcd.alt/api/etcdserverpb"
)

func TestCodec_PoolsOnlyBuffersThatFit(t *testing.T) {
	for size, pooled := range map[int]bool{5 << 10: true, 31 << 10: true, 33 << 10: false, 500 << 10: false} {
		request := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, size)}
		encoded, err := newCodec().Marshal(request)
		require.NoError(t, err)
		require.Len(t, encoded, 1)
		_, own := encoded[0].(mem.SliceBuffer)
		require.Equal(t, pooled, !own, "a value of %d bytes", size)
		require.Less(t, cap(encoded[0].ReadOnlyData()), 4*size, "a value of %d bytes", size)
		var decoded pb.PutRequest
		require.NoError(t, proto.Unmarshal(encoded.Materialize(), &decoded))
		require.True(t, proto.Equal(request, &decoded))
		encoded.Free()
	}
}
