package web

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const (
	// jsonPiece is the number of bytes of JSON that a jsonWriter collects before it writes them.
	jsonPiece = 64 << 10
	// base64Piece is the number of bytes of a value that are converted at once. A multiple of three needs no padding.
	base64Piece = 3 * 4096
)

// compact returns m as JSON with the names of the .proto files. It removes the white space that protojson
// adds at random.
func compact(m proto.Message) ([]byte, error) {
	b, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = json.Compact(&out, b)
	return out.Bytes(), err
}

// jsonWriter converts encoded messages to the same JSON as compact, without decoding them first. It supports only the
// kinds of fields that replies have: no maps, floats or lists of numbers. After the first error it writes nothing.
type jsonWriter struct {
	to  io.Writer // gets the text in pieces; if it is nil, all text stays in buf
	buf []byte    // the text that is not written yet
	err error
}

func (w *jsonWriter) text(s string) { w.buf = append(w.buf, s...) }

// flushIfFull writes the collected text if it has the size of a piece.
func (w *jsonWriter) flushIfFull() {
	if w.to == nil || len(w.buf) < jsonPiece {
		return
	}
	if w.err == nil {
		_, w.err = w.to.Write(w.buf)
	}
	w.buf = w.buf[:0]
}

// message converts an encoded message. JSON has the fields in the order of their declaration, which may differ from
// their order in the encoding.
func (w *jsonWriter) message(of protoreflect.MessageDescriptor, encoded []byte) {
	type span struct{ begin, end int } // from the first value of a field to its last
	fields := of.Fields()
	spans := slices.Grow(make([]span, 0, 16), fields.Len())[:fields.Len()] // on the stack
	for at := 0; at < len(encoded); {
		number, _, size := protowire.ConsumeField(encoded[at:])
		if size < 0 {
			w.err = protowire.ParseError(size)
			return
		}
		if f := fields.ByNumber(number); f != nil {
			s := &spans[f.Index()]
			if s.end == 0 {
				s.begin = at
			}
			s.end = at + size
		}
		at += size
	}
	w.text("{")
	comma := ""
	for i, s := range spans {
		if s.end > 0 && w.err == nil && w.field(comma, fields.Get(i), encoded[s.begin:s.end]) {
			comma = ","
		}
	}
	w.text("}")
}

// wireValue is one value of an encoded field. Only the member for its wire type is set.
type wireValue struct {
	varint uint64
	bytes  []byte
}

// nextValue returns the first value of a field, and the bytes after it. encoded must be valid and contain the field.
func nextValue(field protowire.Number, encoded []byte) (v wireValue, rest []byte) {
	for {
		number, kind, tag := protowire.ConsumeTag(encoded)
		value := encoded[tag:]
		encoded = value[protowire.ConsumeFieldValue(number, kind, value):]
		switch {
		case number != field:
			continue
		case kind == protowire.VarintType:
			v.varint, _ = protowire.ConsumeVarint(value)
		case kind == protowire.BytesType:
			v.bytes, _ = protowire.ConsumeBytes(value)
		}
		return v, encoded
	}
}

// field converts a field, and reports whether it appears in the JSON. encoded must end with a value of the field.
func (w *jsonWriter) field(comma string, f protoreflect.FieldDescriptor, encoded []byte) bool {
	var v wireValue
	if f.IsList() {
		w.name(comma, f)
		for before := "["; len(encoded) > 0 && w.err == nil; before = "," {
			v, encoded = nextValue(f.Number(), encoded)
			w.text(before)
			w.value(f, v)
			w.flushIfFull()
		}
		w.text("]")
		return true
	}
	for len(encoded) > 0 { // as in a decoder, the last scalar counts, and messages are merged
		earlier := v.bytes
		if v, encoded = nextValue(f.Number(), encoded); len(earlier) > 0 && f.Message() != nil {
			v.bytes = slices.Concat(earlier, v.bytes)
		}
	}
	if v.varint == 0 && len(v.bytes) == 0 && !f.HasPresence() {
		return false
	}
	w.name(comma, f)
	w.value(f, v)
	return true
}

func (w *jsonWriter) name(comma string, f protoreflect.FieldDescriptor) {
	w.text(comma)
	w.text(`"`)
	w.text(f.TextName())
	w.text(`":`)
}

func (w *jsonWriter) value(f protoreflect.FieldDescriptor, v wireValue) {
	switch f.Kind() {
	case protoreflect.MessageKind:
		w.message(f.Message(), v.bytes)
	case protoreflect.BytesKind:
		w.text(`"`)
		for piece := range slices.Chunk(v.bytes, base64Piece) {
			w.buf = base64.StdEncoding.AppendEncode(w.buf, piece)
			w.flushIfFull()
		}
		w.text(`"`)
	case protoreflect.StringKind: // strings are rare and short, and encoding/json escapes them differently
		w.buf, w.err = protojson.MarshalOptions{}.MarshalAppend(w.buf, wrapperspb.String(string(v.bytes)))
	case protoreflect.BoolKind:
		w.buf = strconv.AppendBool(w.buf, v.varint != 0)
	case protoreflect.Int64Kind:
		w.buf = append(strconv.AppendInt(append(w.buf, '"'), int64(v.varint), 10), '"')
	case protoreflect.Uint64Kind:
		w.buf = append(strconv.AppendUint(append(w.buf, '"'), v.varint, 10), '"')
	case protoreflect.Uint32Kind:
		w.buf = strconv.AppendUint(w.buf, uint64(uint32(v.varint)), 10)
	case protoreflect.EnumKind:
		number := protoreflect.EnumNumber(v.varint)
		if known := f.Enum().Values().ByNumber(number); known != nil {
			w.buf = strconv.AppendQuote(w.buf, string(known.Name()))
		} else {
			w.buf = strconv.AppendInt(w.buf, int64(number), 10)
		}
	default:
		w.err = fmt.Errorf("cannot convert the %v field %s to JSON", f.Kind(), f.FullName())
	}
}
