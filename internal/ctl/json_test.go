package ctl

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
)

// measuredBuffer records the length of its largest write.
type measuredBuffer struct {
	bytes.Buffer
	largest int
}

func (b *measuredBuffer) Write(p []byte) (int, error) {
	b.largest = max(b.largest, len(p))
	return b.Buffer.Write(p)
}

func TestJSON_EncodesAListInParts(t *testing.T) {
	const valueBytes = 10_000
	run := &tool{global: globalFlags{format: "json"}}
	for _, n := range []int{0, 1, 10} {
		var kvs []*client.KeyValue
		for i := range n {
			kvs = append(kvs, &client.KeyValue{Key: []byte{byte(i)}, Value: make([]byte, valueBytes)})
		}
		header := &client.ResponseHeader{ClusterId: 1, Revision: 2}
		for _, s := range []shown{
			run.shownGet(&client.GetResponse{Header: header, Kvs: kvs, More: true, Count: 20}, false),
			run.shownDelete(&client.DeleteResponse{Header: header, Deleted: int64(n), PrevKvs: kvs}),
		} {
			out := &measuredBuffer{}
			run.stdout = out
			require.NoError(t, run.show(s))
			want, err := json.Marshal(s.json())
			require.NoError(t, err)
			require.Equal(t, string(want)+"\n", out.String())
			require.Less(t, out.largest, 2*valueBytes)
		}
	}
}
