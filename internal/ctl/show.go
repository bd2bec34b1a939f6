package ctl

import (
	"bufio"
	"fmt"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/display"
)

// shown is the output of a command in each format. A nil field means that the command does not support that format.
type shown struct {
	simple func(w io.Writer)
	fields func(w io.Writer)
	table  func() display.Table
	// json returns the value for encoding/json.
	json func() any
	// proto is the message for the protobuf format. It is written without a length prefix.
	proto proto.Message
}

var formats = []string{"fields", "json", "protobuf", "simple", "table"}

func (t *tool) checkFormat() error {
	if !slices.Contains(formats, t.global.format) {
		return &failure{exitFormat, fmt.Errorf("unsupported output format")}
	}
	return nil
}

// show writes s to stdout in the selected format. A format that the command does not support is
// detected only here, after the command has done its work.
func (t *tool) show(s shown) error {
	w := bufio.NewWriter(t.stdout)
	write := s.writer(t.global.format)
	if write == nil {
		return &failure{exitFormat, fmt.Errorf("%s not supported as output format", t.global.format)}
	}
	if err := write(w); err != nil {
		return err
	}
	return w.Flush()
}

func (s shown) writer(format string) func(io.Writer) error {
	switch {
	case format == "simple" && s.simple != nil:
		return func(w io.Writer) error { s.simple(w); return nil }
	case format == "fields" && s.fields != nil:
		return func(w io.Writer) error { s.fields(w); return nil }
	case format == "table" && s.table != nil:
		return func(w io.Writer) error { s.table().Write(w); return nil }
	case format == "json" && s.json != nil:
		return func(w io.Writer) error { return writeJSON(w, s.json()) }
	case format == "protobuf" && s.proto != nil:
		return func(w io.Writer) error {
			message, err := proto.Marshal(s.proto)
			if err == nil {
				_, err = w.Write(message)
			}
			return err
		}
	}
	return nil
}
