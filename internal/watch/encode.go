package watch

import (
	"encoding/binary"

	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/pbwire"
)

// Header has the fields of a response header, except for the revision.
type Header struct {
	Cluster, Member, Term uint64
}

// The fields of a WatchResponse and of an Event, and the field of a KeyValue that the record of
// a deletion lacks.
const (
	fieldID             protowire.Number = 2
	fieldCreated        protowire.Number = 3
	fieldCanceled       protowire.Number = 4
	fieldCompactedAt    protowire.Number = 5
	fieldReason         protowire.Number = 6
	fieldFragment       protowire.Number = 7
	fieldEvents         protowire.Number = 11
	fieldType           protowire.Number = 1
	fieldKV             protowire.Number = 2
	fieldPrevKV         protowire.Number = 3
	fieldModRevision    protowire.Number = 3
	typeDelete                           = 1
	prefixBytes                          = 5
	maxEventOverhead                     = 4*11 + 2
	maxResponseOverhead                  = prefixBytes + 2 + 4*11 + 11 + 2
)

// begin begins a response, with the prefix of a gRPC message.
func begin(b []byte, h Header, revision, id int64) []byte {
	b = append(b, 0, 0, 0, 0, 0)
	header := pbwire.Header{Cluster: h.Cluster, Member: h.Member, Revision: revision, Term: h.Term}
	b = header.AppendTo(b)
	return pbwire.AppendUint(b, fieldID, uint64(id))
}

// end completes the response that began at start.
func end(b []byte, start int) []byte {
	binary.BigEndian.PutUint32(b[start+1:], uint32(len(b)-start-prefixBytes))
	return b
}

// control is a response without events.
type control struct {
	id, revision      int64
	created, canceled bool
	compacted         int64
	reason            string
}

func (c *control) appendTo(b []byte, h Header) []byte {
	start := len(b)
	b = begin(b, h, c.revision, c.id)
	if c.created {
		b = pbwire.AppendUint(b, fieldCreated, 1)
	}
	if c.canceled {
		b = pbwire.AppendUint(b, fieldCanceled, 1)
	}
	b = pbwire.AppendUint(b, fieldCompactedAt, uint64(c.compacted))
	if c.reason != "" {
		b = protowire.AppendTag(b, fieldReason, protowire.BytesType)
		b = protowire.AppendString(b, c.reason)
	}
	return end(b, start)
}

// appendEvent appends a change as a field of a WatchResponse, with the previous record if prev
// is not nil.
func appendEvent(b []byte, c *mvcc.Change, prev []byte) []byte {
	kv := len(c.Record)
	revision := uint64(c.Revision.Main)
	if c.Tombstone { // its record has only the key
		kv += protowire.SizeTag(fieldModRevision) + protowire.SizeVarint(revision)
	}
	n := 1 + protowire.SizeBytes(kv)
	if c.Tombstone {
		n += 2
	}
	if prev != nil {
		n += 1 + protowire.SizeBytes(len(prev))
	}
	b = protowire.AppendTag(b, fieldEvents, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(n))
	if c.Tombstone {
		b = pbwire.AppendUint(b, fieldType, typeDelete)
	}
	b = protowire.AppendTag(b, fieldKV, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(kv))
	b = append(b, c.Record...)
	if c.Tombstone {
		b = pbwire.AppendUint(b, fieldModRevision, revision)
	}
	if prev != nil {
		b = protowire.AppendTag(b, fieldPrevKV, protowire.BytesType)
		b = protowire.AppendBytes(b, prev)
	}
	return b
}
