package mvcc

import (
	"bytes"
	"errors"

	"google.golang.org/protobuf/encoding/protowire"
)

// The fields of a KeyValue message.
const (
	fieldKey     protowire.Number = 1
	fieldCreate  protowire.Number = 2
	fieldMod     protowire.Number = 3
	fieldVersion protowire.Number = 4
	fieldValue   protowire.Number = 5
	fieldLease   protowire.Number = 6
)

// appendKeyValue appends the canonical encoding of a KeyValue: the fields in
// ascending order, without zero fields. Members hash these bytes, so all of them
// must write the same.
func appendKeyValue[K, V ~string | ~[]byte](b []byte, key K, create, mod, count int64, value V, lease int64) []byte {
	if len(key) > 0 {
		b = protowire.AppendTag(b, fieldKey, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(len(key)))
		b = append(b, key...)
	}
	b = appendInt(b, fieldCreate, create)
	b = appendInt(b, fieldMod, mod)
	b = appendInt(b, fieldVersion, count)
	if len(value) > 0 {
		b = protowire.AppendTag(b, fieldValue, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(len(value)))
		b = append(b, value...)
	}
	return appendInt(b, fieldLease, lease)
}

// newKeyValue returns the same bytes as appendKeyValue, in memory of their own.
func newKeyValue(key []byte, create, mod, count int64, value []byte, lease int64) []byte {
	b := appendKeyValue(make([]byte, 0, 256), key, create, mod, count, "", 0)
	if len(value) > 0 {
		b = protowire.AppendTag(b, fieldValue, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(len(value)))
	}
	at := len(b)
	b = appendInt(b, fieldLease, lease)
	return bytes.Join([][]byte{b[:at], value, b[at:]}, nil) // unlike make, Join does not clear the memory first
}

func appendInt(b []byte, f protowire.Number, v int64) []byte {
	if v == 0 {
		return b
	}
	b = protowire.AppendTag(b, f, protowire.VarintType)
	return protowire.AppendVarint(b, uint64(v))
}

// maxKeyValueOverhead is the most that the encoding adds to key and value.
const maxKeyValueOverhead = 2*(1+5) + 4*(1+10)

// keyValue is a decoded record. Its slices alias the record.
type keyValue struct {
	key, value                []byte
	create, mod, count, lease int64
}

var errRecord = errors.New("mvcc: record is no KeyValue")

func decodeKeyValue(b []byte) (kv keyValue, err error) {
	for len(b) > 0 {
		f, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return kv, errRecord
		}
		b = b[n:]
		switch typ {
		case protowire.BytesType:
			v, n := protowire.ConsumeBytes(b)
			if n < 0 {
				return kv, errRecord
			}
			b = b[n:]
			switch f {
			case fieldKey:
				kv.key = v
			case fieldValue:
				kv.value = v
			}
		case protowire.VarintType:
			v, n := protowire.ConsumeVarint(b)
			if n < 0 {
				return kv, errRecord
			}
			b = b[n:]
			switch f {
			case fieldCreate:
				kv.create = int64(v)
			case fieldMod:
				kv.mod = int64(v)
			case fieldVersion:
				kv.count = int64(v)
			case fieldLease:
				kv.lease = int64(v)
			}
		default:
			return kv, errRecord
		}
	}
	return kv, nil
}

// Value returns the value in a record of a View or an Update. It aliases the
// record.
func Value(record []byte) []byte {
	kv, _ := decodeKeyValue(record)
	return kv.value
}
