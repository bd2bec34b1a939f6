package web

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
)

// largeReplies returns replies with long lists, large values and large nested messages.
func largeReplies(random *rand.Rand) []proto.Message {
	record := func() *mvccpb.KeyValue {
		sizes := []int{0, 0, 10, 3000, jsonPiece - 20 + random.IntN(40), 3 * jsonPiece}
		return &mvccpb.KeyValue{Key: []byte("k:{["), Value: make([]byte, sizes[random.IntN(len(sizes))]), Version: random.Int64N(2)}
	}
	header := &etcdserverpb.ResponseHeader{Revision: random.Int64N(2)}
	list := &etcdserverpb.RangeResponse{Header: header, More: random.IntN(2) == 0, Count: random.Int64N(2)}
	events := &etcdserverpb.WatchResponse{CancelReason: `"a": <b>`, Fragment: true}
	lease := &etcdserverpb.LeaseTimeToLiveResponse{TTL: -1}
	for range 1 + random.IntN(12) {
		list.Kvs = append(list.Kvs, record(), &mvccpb.KeyValue{})
		events.Events = append(events.Events, &mvccpb.Event{Type: mvccpb.Event_EventType(random.IntN(2)), Kv: record(), PrevKv: record()})
		lease.Keys = append(lease.Keys, record().Value)
	}
	listed := &etcdserverpb.ResponseOp{Response: &etcdserverpb.ResponseOp_ResponseRange{ResponseRange: list}}
	nested := &etcdserverpb.ResponseOp{Response: &etcdserverpb.ResponseOp_ResponseTxn{ResponseTxn: &etcdserverpb.TxnResponse{Responses: []*etcdserverpb.ResponseOp{listed}}}}
	return []proto.Message{list, events, lease, &etcdserverpb.TxnResponse{Header: header, Succeeded: true, Responses: []*etcdserverpb.ResponseOp{{}, listed, nested}}}
}

func TestJSONWriter_WritesTheSameAsOneConversion(t *testing.T) {
	for seed := range uint64(20) {
		for _, m := range largeReplies(rand.New(rand.NewPCG(seed, 0))) {
			want, err := compact(m)
			require.NoError(t, err)
			encoded, err := proto.Marshal(m)
			require.NoError(t, err)
			encoded = append(encoded, 0xf8, 0x07, 1) // an unknown field
			var got bytes.Buffer
			w := jsonWriter{to: &got}
			w.message(m.ProtoReflect(), encoded)
			require.NoError(t, w.err)
			require.True(t, bytes.Equal(want, got.Bytes()), "seed %d, %T", seed, m)
		}
	}
}

// pieces records the sizes of writes, and fails all writes after the first limit.
type pieces struct {
	sizes []int
	limit int
}

var errGone = errors.New("the client is gone")

func (p *pieces) Write(b []byte) (int, error) {
	if p.sizes = append(p.sizes, len(b)); len(p.sizes) > p.limit {
		return 0, errGone
	}
	return len(b), nil
}

func TestJSONWriter_ConvertsNestedListsInPieces(t *testing.T) {
	list := &etcdserverpb.RangeResponse{}
	for range 2000 {
		list.Kvs = append(list.Kvs, &mvccpb.KeyValue{Key: []byte("k"), Value: make([]byte, 1000)})
	}
	txn := &etcdserverpb.TxnResponse{Responses: []*etcdserverpb.ResponseOp{{Response: &etcdserverpb.ResponseOp_ResponseRange{ResponseRange: list}}}}
	encoded, err := proto.Marshal(txn)
	require.NoError(t, err)

	to := &pieces{limit: 20}
	w := jsonWriter{to: to}
	w.message(txn.ProtoReflect(), encoded)
	require.ErrorIs(t, w.err, errGone)
	require.Len(t, to.sizes, to.limit+1, "the first error ends the conversion")
	for _, size := range to.sizes {
		require.Less(t, size, 2*jsonPiece)
	}

	w = jsonWriter{to: &bytes.Buffer{}}
	w.message(txn.ProtoReflect(), encoded[:len(encoded)-1])
	require.Error(t, w.err, "a message that is cut off")
}
