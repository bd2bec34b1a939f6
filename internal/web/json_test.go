package web

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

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

// requireSameJSON compares the text of a jsonWriter with the result of decoding and protojson.
func requireSameJSON(t *testing.T, of protoreflect.MessageType, encoded []byte, seed uint64) {
	t.Helper()
	m := of.New().Interface()
	require.NoError(t, proto.Unmarshal(encoded, m))
	want, err := compact(m)
	require.NoError(t, err)
	var got bytes.Buffer
	w := jsonWriter{to: &got}
	w.message(of.Descriptor(), encoded)
	require.NoError(t, w.err)
	require.Equal(t, string(want), got.String()+string(w.buf), "seed %d, %T", seed, m)
}

func TestJSONWriter_WritesTheSameAsOneConversion(t *testing.T) {
	for seed := range uint64(5) {
		for _, m := range largeReplies(rand.New(rand.NewPCG(seed, 0))) {
			encoded, err := proto.Marshal(m)
			require.NoError(t, err)
			requireSameJSON(t, m.ProtoReflect().Type(), encoded, seed)
		}
	}
}

// randomMessage returns an encoded message. Its fields come in any order, and may be zero, unknown or present twice.
func randomMessage(t *testing.T, random *rand.Rand, of protoreflect.MessageDescriptor, depth int) []byte {
	parts := [][]byte{{0xf8, 0x07, 1}}[:random.IntN(2)] // an unknown field
	chosen := random.Int()
	for i := range of.Fields().Len() {
		f := of.Fields().Get(i)
		require.False(t, f.IsPacked() || f.IsMap(), "jsonWriter does not support %s", f.FullName())
		if one := f.ContainingOneof(); depth == 0 || one != nil && one.Fields().Get(chosen%one.Fields().Len()) != f {
			continue
		}
		for range random.IntN(3) {
			parts = append(parts, randomField(t, random, f, depth))
		}
	}
	random.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
	return slices.Concat(parts...)
}

// randomField returns one value of a field with its tag.
func randomField(t *testing.T, random *rand.Rand, f protoreflect.FieldDescriptor, depth int) []byte {
	var value []byte
	switch f.Kind() {
	case protoreflect.MessageKind:
		value = randomMessage(t, random, f.Message(), depth-1)
	case protoreflect.BytesKind:
		for range random.IntN(8) {
			value = append(value, byte(random.Uint32()))
		}
	case protoreflect.StringKind:
		letters := []rune("a \"\\/<&\x00\b\f\n\r\t\x1f\x7f\u00e4\u2028\ufffd\U0001f600")
		for range random.IntN(8) {
			value = append(value, string(letters[random.IntN(len(letters))])...)
		}
	default:
		numbers := []uint64{0, 1, 2, math.MaxInt64, math.MaxUint64, random.Uint64()}
		return protowire.AppendVarint(protowire.AppendTag(nil, f.Number(), protowire.VarintType), numbers[random.IntN(len(numbers))])
	}
	return protowire.AppendBytes(protowire.AppendTag(nil, f.Number(), protowire.BytesType), value)
}

func TestJSONWriter_MatchesProtojsonForAllReplies(t *testing.T) {
	for _, m := range methodsByRoute() {
		for seed := range uint64(200) {
			requireSameJSON(t, m.Response, randomMessage(t, rand.New(rand.NewPCG(seed, 0)), m.Response.Descriptor(), 6), seed)
		}
	}
}

func TestJSONWriter_RefusesInvalidUTF8(t *testing.T) {
	m := &etcdserverpb.AuthUserListResponse{Users: []string{"\xff", "valid"}}
	encoded, err := m.MarshalVT()
	require.NoError(t, err)
	var w jsonWriter
	w.message(m.ProtoReflect().Descriptor(), encoded)
	require.ErrorContains(t, w.err, "invalid UTF-8")
}

// listConverter returns a function that converts a list of records with values of one size.
func listConverter(t testing.TB, records, size int) func() {
	record := &mvccpb.KeyValue{Key: []byte("key"), Value: make([]byte, size), CreateRevision: 1000, ModRevision: 2000, Version: 3}
	list := &etcdserverpb.RangeResponse{Kvs: slices.Repeat([]*mvccpb.KeyValue{record}, records)}
	encoded, err := proto.Marshal(list)
	require.NoError(t, err)
	w := jsonWriter{to: io.Discard}
	return func() {
		w.message(list.ProtoReflect().Descriptor(), encoded)
		require.NoError(t, w.err)
	}
}

func TestJSONWriter_DoesNotAllocatePerRecord(t *testing.T) {
	require.Less(t, testing.AllocsPerRun(5, listConverter(t, 1000, 100)), 100.0)
}

func BenchmarkJSONWriter(b *testing.B) {
	for _, c := range [][2]int{{1, 1 << 20}, {500, 10 << 10}, {10000, 100}} {
		b.Run(fmt.Sprintf("%dx%d", c[0], c[1]), func(b *testing.B) {
			convert := listConverter(b, c[0], c[1])
			for b.Loop() {
				convert()
			}
		})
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
	w.message(txn.ProtoReflect().Descriptor(), encoded)
	require.ErrorIs(t, w.err, errGone)
	require.Len(t, to.sizes, to.limit+1, "the first error ends the conversion")
	for _, size := range to.sizes {
		require.Less(t, size, 2*jsonPiece)
	}

	w = jsonWriter{to: &bytes.Buffer{}}
	w.message(txn.ProtoReflect().Descriptor(), encoded[:len(encoded)-1])
	require.Error(t, w.err, "a message that is cut off")
}
