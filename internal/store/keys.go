package store

import (
	"encoding/binary"
	"fmt"

	"etcd.alt/internal/segment"
)

// Space is a part of the store with keys of its own.
type Space byte

// The spaces. The first byte of each key is its space. All spaces are below entryPrefix, so their
// keys never share a table with entries or records.
const (
	SpaceAlarm  Space = 'A'
	SpaceAuth   Space = 'a'
	SpaceLease  Space = 'l'
	SpaceMember Space = 'm'

	spaceMeta Space = '!'
)

const (
	entryPrefix  = 'q' // the records' entries; nothing that is written often may sort above them
	recordPrefix = 'r' // records of format 2, which are moved into segments
	recordEnd    = recordPrefix + 1

	recordKeyBytes  = 1 + 8 + 8
	tombstoneSuffix = 't'
)

// Revision names a record: the transaction, and the number of the change in it. In keys, both have eight bytes.
type Revision = segment.Revision

// appendRecordKey appends the key of a record in the engine. The key of a tombstone has a suffix,
// so that a scan of the keys finds the tombstones. It sorts right after the same key without the
// suffix.
func appendRecordKey(b []byte, r Revision, tombstone bool) []byte {
	return appendRevision(append(b, recordPrefix), r, tombstone)
}

// appendEntryKey appends the key of a record's entry. It differs from the record's key in the first byte.
func appendEntryKey(b []byte, r Revision, tombstone bool) []byte {
	return appendRevision(append(b, entryPrefix), r, tombstone)
}

func appendRevision(b []byte, r Revision, tombstone bool) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(r.Main))
	b = binary.BigEndian.AppendUint64(b, uint64(r.Sub))
	if tombstone {
		b = append(b, tombstoneSuffix)
	}
	return b
}

// parseRecordKey reads what appendRecordKey or appendEntryKey wrote.
func parseRecordKey(key []byte) (r Revision, tombstone bool, err error) {
	tombstone = len(key) == recordKeyBytes+1 && key[recordKeyBytes] == tombstoneSuffix
	if len(key) == 0 || key[0] != recordPrefix && key[0] != entryPrefix || len(key) != recordKeyBytes && !tombstone {
		return r, false, fmt.Errorf("store: %q is not the key of a record", key)
	}
	r.Main = int64(binary.BigEndian.Uint64(key[1:]))
	r.Sub = int64(binary.BigEndian.Uint64(key[9:]))
	return r, tombstone, nil
}

func appendSpaceKey(b []byte, s Space, key []byte) []byte {
	if s >= entryPrefix {
		panic(fmt.Sprintf("store: space %q does not lie below the records", byte(s)))
	}
	return append(append(b, byte(s)), key...)
}
