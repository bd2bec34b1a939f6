package grpcproxy

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
)

// raw is a message that is passed on as it came.
type raw []byte

// SizeVT implements rpc.Message.
func (r raw) SizeVT() int { return len(r) }

// MarshalToSizedBufferVT implements rpc.Message.
func (r raw) MarshalToSizedBufferVT(b []byte) (int, error) {
	return copy(b[len(b)-len(r):], r), nil
}

// codec lets grpc-go send and receive raw messages.
type codec struct{}

// Marshal implements encoding.CodecV2.
func (codec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.(raw))}, nil
}

// Unmarshal implements encoding.CodecV2.
func (codec) Unmarshal(data mem.BufferSlice, v any) error {
	*v.(*raw) = data.Materialize()
	return nil
}

// Name implements encoding.CodecV2. The empty name keeps the content type "application/grpc".
func (codec) Name() string { return "" }

// requestSize returns the bytes of a request for codec.
func requestSize(v any) int { return len(v.(raw)) }

// fields calls f for each field of a message until f returns false. value is set for a varint, and
// bytes for a length-delimited field. whole is the encoded field with its tag. fields returns false
// if the message is malformed.
func fields(message []byte, f func(number protowire.Number, value uint64, bytes, whole []byte) bool) bool {
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeTag(message)
		if n < 0 {
			return false
		}
		var value uint64
		var bytes []byte
		m := 0
		switch kind {
		case protowire.VarintType:
			value, m = protowire.ConsumeVarint(message[n:])
		case protowire.BytesType:
			bytes, m = protowire.ConsumeBytes(message[n:])
		default:
			m = protowire.ConsumeFieldValue(number, kind, message[n:])
		}
		if m < 0 {
			return false
		}
		if !f(number, value, bytes, message[:n+m]) {
			return true
		}
		message = message[n+m:]
	}
	return true
}

// header is the ResponseHeader of an answer.
type header struct {
	cluster, member, term uint64
	revision              int64
}

func parseHeader(b []byte) (h header) {
	fields(b, func(number protowire.Number, value uint64, _, _ []byte) bool {
		switch number {
		case 1:
			h.cluster = value
		case 2:
			h.member = value
		case 3:
			h.revision = int64(value)
		case 4:
			h.term = value
		}
		return true
	})
	return h
}

// append appends the header as the first field of an answer.
func (h header) append(b []byte) []byte {
	var inner []byte
	for i, v := range [...]uint64{h.cluster, h.member, uint64(h.revision), h.term} {
		inner = appendUint(inner, protowire.Number(i+1), v)
	}
	return protowire.AppendBytes(protowire.AppendTag(b, 1, protowire.BytesType), inner)
}

func appendUint(b []byte, number protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, number, protowire.VarintType), v)
}

// revisionOf returns the revision in the header of an answer; 0 if it has none. The header is the
// first field of all answers.
func revisionOf(answer []byte) int64 {
	const headerTag = 1<<3 | 2
	if len(answer) == 0 || answer[0] != headerTag {
		return 0
	}
	b, n := protowire.ConsumeBytes(answer[1:])
	if n < 0 {
		return 0
	}
	return parseHeader(b).revision
}
