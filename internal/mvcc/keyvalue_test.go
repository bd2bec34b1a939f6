package mvcc

import (
	"bytes"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/mvccpb"
)

// Members hash these bytes.
func TestNewKeyValue_IsCanonical(t *testing.T) {
	sizes := []int{0, 1, 127, 128, 240, 256, 20_000}
	for _, k := range sizes[1:] {
		for _, v := range sizes {
			for _, lease := range []int64{0, 7, math.MinInt64} {
				key, value := bytes.Repeat([]byte("k"), k), bytes.Repeat([]byte("v"), v)
				want, err := proto.Marshal(&mvccpb.KeyValue{Key: key, CreateRevision: 2, ModRevision: 300, Version: 4, Value: value, Lease: lease})
				require.NoError(t, err)
				require.Equal(t, want, newKeyValue(key, 2, 300, 4, value, lease))
			}
		}
	}
}
