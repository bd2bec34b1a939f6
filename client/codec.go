package client

import (
	"google.golang.org/grpc/encoding"
	protocodec "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// mostPooled is the largest request for which gRPC's pool has buffers of a fitting size. It takes 1 MiB for any larger
// one, so a thousand waiting puts would need a gigabyte.
const mostPooled = 32 << 10

// codec is gRPC's codec for protobuf, but encodes a request above mostPooled into a buffer of its size.
type codec struct{ encoding.CodecV2 }

func newCodec() codec { return codec{encoding.GetCodecV2(protocodec.Name)} }

// Marshal implements encoding.CodecV2.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(proto.Message)
	if !ok || proto.Size(m) <= mostPooled {
		return c.CodecV2.Marshal(v)
	}
	b, err := proto.Marshal(m)
	return mem.BufferSlice{mem.SliceBuffer(b)}, err
}

// Name implements encoding.CodecV2. The empty name keeps the content type "application/grpc".
func (codec) Name() string { return "" }

// requestSize returns the encoded size of a request, or 0 if it is no protobuf message.
func requestSize(v any) int {
	m, _ := v.(proto.Message)
	return proto.Size(m)
}
