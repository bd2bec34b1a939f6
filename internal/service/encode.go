package service

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/internal/auth"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/pbwire"
)

// fieldHeader is the field number of the header in an InternalRaftRequest.
const fieldHeader = 100

// encodeReplicated encodes an InternalRaftRequest with message in the given field, and with the
// request ID and the user in its header. inside is the part of request that holds message.
func encodeReplicated(field protowire.Number, message []byte, id uint64, by auth.Subject) (request, inside []byte) {
	b := protowire.AppendTag(make([]byte, 0, 128), field, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(len(message)))
	begin, end := len(b), len(b)+len(message)
	size := pbwire.SizeUint(1, id) + pbwire.SizeUint(3, by.Revision)
	if by.User != "" {
		size += sizeField(len(by.User))
	}
	b = protowire.AppendTag(b, fieldHeader, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(size))
	b = pbwire.AppendUint(b, 1, id)
	if by.User != "" {
		b = protowire.AppendTag(b, 2, protowire.BytesType)
		b = protowire.AppendString(b, by.User)
	}
	b = pbwire.AppendUint(b, 3, by.Revision)
	request = bytes.Join([][]byte{b[:begin], message, b[begin:]}, nil) // unlike make, Join does not clear the memory first
	return request, request[begin:end:end]
}

// sizeField returns the size of a length-delimited field of n bytes. The field number must be below 16.
func sizeField(n int) int { return 1 + protowire.SizeBytes(n) }

func sizeRecords(records [][]byte) int {
	n := 0
	for _, r := range records {
		n += sizeField(len(r))
	}
	return n
}

func appendRecords(b []byte, field protowire.Number, records [][]byte) []byte {
	for _, r := range records {
		b = protowire.AppendTag(b, field, protowire.BytesType)
		b = protowire.AppendBytes(b, r)
	}
	return b
}

// fillEnd calls appendTo for the last size bytes of b, where the engine expects a message. It
// returns how many bytes were appended.
func fillEnd(b []byte, size int, appendTo func([]byte) []byte) (int, error) {
	return len(appendTo(b[len(b)-size : len(b)-size])), nil
}

// rangeReply is a RangeResponse. Its records are copied as they are stored.
type rangeReply struct {
	header pbwire.Header
	mvcc.Result
}

// SizeVT implements rpc.Message.
func (r *rangeReply) SizeVT() int {
	n := sizeField(r.header.Size()) + sizeRecords(r.KVs) + pbwire.SizeUint(4, uint64(r.Count))
	if r.More {
		n += 2
	}
	return n
}

// MarshalToSizedBufferVT implements rpc.Message.
func (r *rangeReply) MarshalToSizedBufferVT(b []byte) (int, error) {
	return fillEnd(b, r.SizeVT(), r.appendTo)
}

func (r *rangeReply) appendTo(b []byte) []byte {
	return appendRange(r.header.AppendTo(b), &r.Result)
}

// appendRange appends the fields of a RangeResponse after the header.
func appendRange(b []byte, r *mvcc.Result) []byte {
	b = appendRecords(b, 2, r.KVs)
	if r.More {
		b = pbwire.AppendUint(b, 3, 1)
	}
	return pbwire.AppendUint(b, 4, uint64(r.Count))
}

// putReply is a PutResponse.
type putReply struct {
	header pbwire.Header
	prev   []byte
}

// SizeVT implements rpc.Message.
func (r *putReply) SizeVT() int {
	n := sizeField(r.header.Size())
	if r.prev != nil {
		n += sizeField(len(r.prev))
	}
	return n
}

// MarshalToSizedBufferVT implements rpc.Message.
func (r *putReply) MarshalToSizedBufferVT(b []byte) (int, error) {
	return fillEnd(b, r.SizeVT(), func(b []byte) []byte { return appendPut(r.header.AppendTo(b), r.prev) })
}

func appendPut(b, prev []byte) []byte {
	if prev != nil {
		b = protowire.AppendTag(b, 2, protowire.BytesType)
		b = protowire.AppendBytes(b, prev)
	}
	return b
}

// encoded is a reply that is already encoded.
type encoded []byte

// SizeVT implements rpc.Message.
func (e encoded) SizeVT() int { return len(e) }

// MarshalToSizedBufferVT implements rpc.Message.
func (e encoded) MarshalToSizedBufferVT(b []byte) (int, error) {
	return copy(b[len(b)-len(e):], e), nil
}
