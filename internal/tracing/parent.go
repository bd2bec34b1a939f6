package tracing

import (
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"strings"
)

// A parent is the span of a caller, from the header traceparent.
type parent struct {
	trace   [16]byte
	span    [8]byte
	sampled bool
}

// parseParent reads a traceparent: version, trace, span and flags in lower-case hex, with "-"
// between them. Later versions may append fields.
func parseParent(s string) (p parent, ok bool) {
	const length = len("00-0123456789abcdef0123456789abcdef-0123456789abcdef-01")
	if len(s) < length || len(s) > length && (s[:2] == "00" || s[length] != '-') || s[2] != '-' || s[35] != '-' || s[52] != '-' {
		return p, false
	}
	var version, flags [1]byte
	for _, field := range []struct {
		to   []byte
		from string
	}{{version[:], s[:2]}, {p.trace[:], s[3:35]}, {p.span[:], s[36:52]}, {flags[:], s[53:length]}} {
		if strings.ToLower(field.from) != field.from {
			return p, false
		}
		if _, err := hex.Decode(field.to, []byte(field.from)); err != nil {
			return p, false
		}
	}
	p.sampled = flags[0]&1 != 0
	return p, version[0] != 0xff && p.trace != [16]byte{} && p.span != [8]byte{}
}

// parseState returns s if it is a tracestate that can be forwarded, and otherwise "".
func parseState(s string) string {
	const most = 512
	if len(s) > most || strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' }) {
		return ""
	}
	return s
}

// newTrace returns a random, non-zero trace ID.
func newTrace() (id [16]byte) {
	binary.BigEndian.PutUint64(id[:], rand.Uint64())
	binary.BigEndian.PutUint64(id[8:], rand.Uint64()|1)
	return id
}

// newSpan returns a random, non-zero span ID.
func newSpan() (id [8]byte) {
	binary.BigEndian.PutUint64(id[:], rand.Uint64()|1)
	return id
}

// million is the SamplesPerMillion that samples every trace.
const million = 1_000_000

// sampled reports whether a new trace is sampled.
func sampled(perMillion uint) bool { return rand.UintN(million) < perMillion }
