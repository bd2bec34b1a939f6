package web

import (
	"bytes"
	"encoding/json"
	"io"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// jsonPiece is the number of bytes of a message that are converted to JSON at once. A decoded message and its
// JSON form take many times the size of the encoded one.
const jsonPiece = 32 << 10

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

// toJSON returns the result of compact for an encoded message of the same type as like.
func toJSON(like protoreflect.Message, encoded []byte) ([]byte, error) {
	m := like.New().Interface()
	if err := proto.Unmarshal(encoded, m); err != nil {
		return nil, err
	}
	return compact(m)
}

// jsonWriter writes the same bytes as toJSON returns, but converts a large message in pieces.
// After the first error it does nothing.
type jsonWriter struct {
	to  io.Writer
	err error
}

func (w *jsonWriter) write(b []byte) {
	if w.err == nil {
		_, w.err = w.to.Write(b)
	}
}

func (w *jsonWriter) text(s string) { w.write([]byte(s)) }

func (w *jsonWriter) convert(like protoreflect.Message, encoded []byte) (text []byte) {
	if w.err == nil {
		text, w.err = toJSON(like, encoded)
	}
	return text
}

// message writes an encoded message of the same type as like.
func (w *jsonWriter) message(like protoreflect.Message, encoded []byte) {
	if len(encoded) <= jsonPiece {
		w.write(w.convert(like, encoded))
		return
	}
	w.text("{")
	fields, comma := like.Descriptor().Fields(), ""
	for i := range fields.Len() {
		f := jsonField{w: w, like: like, field: fields.Get(i), comma: comma}
		if f.write(encoded) {
			comma = ","
		}
	}
	w.text("}")
}

// jsonField writes one field of a large message.
type jsonField struct {
	w     *jsonWriter
	like  protoreflect.Message
	field protoreflect.FieldDescriptor
	comma string // precedes the name
	begun bool   // the name was written
	piece []byte // encoded values that were not written yet, with their tags
}

// write writes the values of the field in the encoded message, and reports whether there were any.
// A field that is not a list must occur at most once, as in the output of every encoder.
func (f *jsonField) write(encoded []byte) bool {
	for len(encoded) > 0 && f.w.err == nil {
		number, kind, size := protowire.ConsumeField(encoded)
		if size < 0 {
			f.w.err = protowire.ParseError(size)
			break
		}
		if number == f.field.Number() {
			f.add(kind, encoded[:size])
		}
		encoded = encoded[size:]
	}
	f.flush()
	if f.begun && f.field.IsList() {
		f.w.text("]")
	}
	return f.begun
}

// add takes one value with its tag.
func (f *jsonField) add(kind protowire.Type, tagged []byte) {
	if f.field.IsList() && len(f.piece)+len(tagged) > jsonPiece {
		f.flush()
	}
	if len(tagged) <= jsonPiece || kind != protowire.BytesType || f.field.Message() == nil || f.field.IsMap() {
		f.piece = append(f.piece, tagged...)
		return
	}
	_, _, tag := protowire.ConsumeTag(tagged)
	inner, _ := protowire.ConsumeBytes(tagged[tag:])
	value := f.like.NewField(f.field)
	if f.field.IsList() {
		value = value.List().NewElement()
	}
	f.begin()
	f.w.message(value.Message(), inner)
}

// flush converts the piece as a message with only this field, and writes the values in it.
func (f *jsonField) flush() {
	if len(f.piece) == 0 {
		return
	}
	text := f.w.convert(f.like, f.piece)
	f.piece = f.piece[:0]
	_, values, set := bytes.Cut(text, []byte(":")) // {"name":values}, or {} for a zero value
	if !set {
		return
	}
	values = values[:len(values)-1]
	if f.field.IsList() {
		values = values[1 : len(values)-1]
	}
	f.begin()
	f.w.write(values)
}

// begin writes the text that precedes a value.
func (f *jsonField) begin() {
	switch {
	case f.begun:
		f.w.text(",")
	case f.field.IsList():
		f.w.text(f.comma + `"` + f.field.TextName() + `":[`)
	default:
		f.w.text(f.comma + `"` + f.field.TextName() + `":`)
	}
	f.begun = true
}
