package grpcproxy

import (
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/mvccpb"
)

// The fields of a WatchResponse.
const (
	fieldHeader      protowire.Number = 1
	fieldID          protowire.Number = 2
	fieldCreated     protowire.Number = 3
	fieldCanceled    protowire.Number = 4
	fieldCompactedAt protowire.Number = 5
	fieldReason      protowire.Number = 6
	fieldFragment    protowire.Number = 7
	fieldEvents      protowire.Number = 11
)

// response is a WatchResponse. Its events stay encoded.
type response struct {
	header            header
	id                int64
	created, canceled bool
	compacted         int64
	reason            string
	fragment          bool // more fragments of this response follow
	events            []event
}

// event is an encoded field of a response, and the revision of the change in it.
type event struct {
	field        []byte
	revision     int64
	endsFragment bool // see joiner
}

// parseResponse decodes a WatchResponse. Its events alias message, unless a namespace has to be
// removed from their keys.
func parseResponse(message []byte, s space) (r response, ok bool) {
	ok = fields(message, func(number protowire.Number, value uint64, bytes, whole []byte) bool {
		switch number {
		case fieldHeader:
			r.header = parseHeader(bytes)
		case fieldID:
			r.id = int64(value)
		case fieldCreated:
			r.created = value != 0
		case fieldCanceled:
			r.canceled = value != 0
		case fieldCompactedAt:
			r.compacted = int64(value)
		case fieldReason:
			r.reason = string(bytes)
		case fieldFragment:
			r.fragment = value != 0
		case fieldEvents:
			e := event{field: whole, revision: revisionOfEvent(bytes)}
			if s != "" {
				e.field = s.renamed(bytes, whole)
			}
			r.events = append(r.events, e)
		}
		return true
	})
	return r, ok
}

// revisionOfEvent returns the modification revision of the key in an event.
func revisionOfEvent(e []byte) (revision int64) {
	fields(e, func(number protowire.Number, _ uint64, kv, _ []byte) bool {
		if number != 2 {
			return true
		}
		fields(kv, func(number protowire.Number, value uint64, _, _ []byte) bool {
			if number == 3 {
				revision = int64(value)
			}
			return number != 3
		})
		return false
	})
	return revision
}

// renamed returns the encoded field of an event, with the namespace removed from its keys.
func (s space) renamed(encoded, whole []byte) []byte {
	out, err := changed(encoded, &mvccpb.Event{}, s.fromEvent)
	if err != nil {
		return whole
	}
	return protowire.AppendBytes(protowire.AppendTag(nil, fieldEvents, protowire.BytesType), out)
}

// first and last return the revisions of a response's first and last event.
func (r *response) first() int64 { return r.events[0].revision }
func (r *response) last() int64  { return r.events[len(r.events)-1].revision }

// from returns the response without the events below a revision.
func (r *response) from(revision int64) response {
	cut := *r
	for len(cut.events) > 0 && cut.events[0].revision < revision {
		cut.events = cut.events[1:]
	}
	return cut
}

// body encodes the response without its watch ID.
func (r *response) body() []byte {
	b := r.header.append(nil)
	for _, f := range [...]struct {
		number protowire.Number
		set    bool
	}{{fieldCreated, r.created}, {fieldCanceled, r.canceled}, {fieldFragment, r.fragment}} {
		if f.set {
			b = appendUint(b, f.number, 1)
		}
	}
	b = appendUint(b, fieldCompactedAt, uint64(r.compacted))
	if r.reason != "" {
		b = protowire.AppendString(protowire.AppendTag(b, fieldReason, protowire.BytesType), r.reason)
	}
	size := 0
	for _, e := range r.events {
		size += len(e.field)
	}
	b = slices.Grow(b, size)
	for _, e := range r.events {
		b = append(b, e.field...)
	}
	return b
}

// framed overwrites buffer with a complete gRPC message: the 5-byte prefix, the watch ID, and body.
func framed(buffer []byte, id int64, body []byte) []byte {
	b := append(buffer[:0], 0, 0, 0, 0, 0)
	b = appendUint(b, fieldID, uint64(id))
	b = append(b, body...)
	binary.BigEndian.PutUint32(b[1:], uint32(len(b)-5))
	return b
}
