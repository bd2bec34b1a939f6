// Package pbwire encodes parts of protobuf messages by hand, for frequent responses. It also inspects
// requests before they are decoded: the nesting of a transaction, and whether a request may touch many keys. Decoder decodes
// frequent transactions with few allocations.
package pbwire

import "google.golang.org/protobuf/encoding/protowire"

// SizeUint returns the size of a varint field. A field with the value 0 is left out.
func SizeUint(field protowire.Number, v uint64) int {
	if v == 0 {
		return 0
	}
	return protowire.SizeTag(field) + protowire.SizeVarint(v)
}

// AppendUint appends a varint field, unless v is 0.
func AppendUint(b []byte, field protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
}

// Header is a ResponseHeader.
type Header struct {
	Cluster, Member uint64
	Revision        int64
	Term            uint64
}

// Size returns the size of the message.
func (h *Header) Size() int {
	return SizeUint(1, h.Cluster) + SizeUint(2, h.Member) + SizeUint(3, uint64(h.Revision)) + SizeUint(4, h.Term)
}

// AppendTo appends the header as field 1 of a response.
func (h *Header) AppendTo(b []byte) []byte {
	b = protowire.AppendTag(b, 1, protowire.BytesType)
	at := len(b)
	b = append(b, 0) // length, set below; four varint fields are under 128 bytes, so one byte suffices
	b = AppendUint(b, 1, h.Cluster)
	b = AppendUint(b, 2, h.Member)
	b = AppendUint(b, 3, uint64(h.Revision))
	b = AppendUint(b, 4, h.Term)
	b[at] = byte(len(b) - at - 1)
	return b
}
