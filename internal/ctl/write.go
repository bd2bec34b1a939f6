package ctl

import (
	"fmt"
	"io"
	"strings"

	"etcd.alt/client"
)

// bytesText returns a key or a value for the simple format.
func (t *tool) bytesText(b []byte) string {
	if !t.global.hex {
		return string(b)
	}
	var s strings.Builder
	s.Grow(4 * len(b))
	for _, c := range b {
		const digits = "0123456789abcdef"
		s.Write([]byte{'\\', 'x', digits[c>>4], digits[c&15]})
	}
	return s.String()
}

// idText formats an ID for --write-out=fields.
func (t *tool) idText(id uint64) string {
	if t.global.hex {
		return fmt.Sprintf("%016x", id)
	}
	return fmt.Sprint(id)
}

// writePair writes a key and its value on two lines.
func (t *tool) writePair(w io.Writer, kv *client.KeyValue) {
	fmt.Fprintf(w, "%s\n%s\n", t.bytesText(kv.Key), t.bytesText(kv.Value))
}

// writeRows writes the rows of a table in the simple format.
func writeRows(w io.Writer, rows [][]string) {
	for _, row := range rows {
		fmt.Fprintln(w, strings.Join(row, ", "))
	}
}

// fieldHeader writes a header for --write-out=fields, or nothing if h is nil.
func (t *tool) fieldHeader(w io.Writer, h *client.ResponseHeader) {
	if h == nil {
		return
	}
	fmt.Fprintf(w, "\"ClusterID\" : %s\n\"MemberID\" : %s\n", t.idText(h.ClusterId), t.idText(h.MemberId))
	if h.Revision != 0 {
		fmt.Fprintf(w, "\"Revision\" : %d\n", h.Revision)
	}
	fmt.Fprintf(w, "\"RaftTerm\" : %d\n", h.RaftTerm)
}

// fieldPair writes the fields of a key, with a prefix before each name.
func (t *tool) fieldPair(w io.Writer, prefix string, kv *client.KeyValue) {
	fmt.Fprintf(w, "\"%sKey\" : %q\n", prefix, kv.Key)
	fmt.Fprintf(w, "\"%sCreateRevision\" : %d\n", prefix, kv.CreateRevision)
	fmt.Fprintf(w, "\"%sModRevision\" : %d\n", prefix, kv.ModRevision)
	fmt.Fprintf(w, "\"%sVersion\" : %d\n", prefix, kv.Version)
	fmt.Fprintf(w, "\"%sValue\" : %q\n", prefix, kv.Value)
	lease := "%d"
	if t.global.hex {
		lease = "%016x"
	}
	fmt.Fprintf(w, "\"%sLease\" : "+lease+"\n", prefix, kv.Lease)
}
