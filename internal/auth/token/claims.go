package token

import (
	"encoding/base64"
	"encoding/json"
	"math"
	"slices"
	"strings"
)

const (
	// longest is the size above which a token is refused unread. With a key of 8,192 bits, this
	// program's tokens have 1.7 KiB.
	longest = 8 << 10
	// shortest is the length of a token with three parts of one byte each, in base64.
	shortest = 8
	// mostAhead is how many seconds before its claim "iat" a token of this program is valid. Without that limit, a token
	// would stay valid for years if the clock of its issuer was years ahead.
	mostAhead = 24 * 60 * 60
)

// strict refuses non-canonical base64, so that a token has only one encoding.
var strict = base64.RawURLEncoding.Strict()

// parts has the decoded parts of a token.
type parts struct {
	signed                    string // the signed text
	header, claims, signature []byte
}

func split(text string) (p parts, ok bool) {
	for i := range len(text) {
		if c := text[i]; !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-' || c == '_' || c == '.') {
			return p, false // base64 would ignore line ends
		}
	}
	header, rest, ok := strings.Cut(text, ".")
	claims, signature, ok2 := strings.Cut(rest, ".")
	if !ok || !ok2 || strings.Contains(signature, ".") {
		return p, false
	}
	p.signed = text[:len(header)+1+len(claims)]
	for _, d := range []struct {
		to   *[]byte
		from string
	}{{&p.header, header}, {&p.claims, claims}, {&p.signature, signature}} {
		b, err := strict.DecodeString(d.from)
		if err != nil {
			return p, false
		}
		*d.to = b
	}
	return p, true
}

// header has the used fields of a token's header. They select the key.
type header struct {
	alg, kid string
}

// object is a JSON object with case-sensitive names. encoding/json ignores case when it decodes
// into a struct.
type object map[string]json.RawMessage

// take decodes a member of the object into v, and returns false if that fails. A missing or null
// member is no error, and leaves the zero value in v.
func (o object) take(name string, v any) bool {
	raw, ok := o[name]
	return !ok || json.Unmarshal(raw, v) == nil
}

func readHeader(b []byte) (h header, ok bool) {
	var o object
	if json.Unmarshal(b, &o) != nil {
		return h, false
	}
	// "crit" names fields that a reader must understand. None is supported.
	if _, critical := o["crit"]; critical {
		return h, false
	}
	ok = o.take("alg", &h.alg) && o.take("kid", &h.kid)
	h.alg = canonicalMethod(h.alg)
	return h, ok
}

// claims has the used claims of a token.
type claims struct {
	user     string
	revision uint64
	begins   int64 // in Unix nanoseconds
	ends     int64 // in Unix nanoseconds; the maximum if the token does not expire
	expires  bool
	issuer   string
	audience []string
	print    [16]byte
	bound    bool // print is valid
}

func readClaims(b []byte) (c claims, ok bool) {
	var o object
	if json.Unmarshal(b, &o) != nil {
		return c, false
	}
	var exp, nbf *float64
	var print *string
	ok = o.take("username", &c.user) && o.take("revision", &c.revision) && o.take("exp", &exp) && o.take("nbf", &nbf) &&
		o.take("iss", &c.issuer) && o.take("pwf", &print)
	if !ok {
		return c, false
	}
	// "aud" is a string or a list of strings.
	var one string
	if o.take("aud", &one) {
		if one != "" {
			c.audience = []string{one}
		}
	} else if !o.take("aud", &c.audience) {
		return c, false
	}
	if c.ends = math.MaxInt64; exp != nil {
		c.ends, c.expires = nanos(*exp), true
	}
	if nbf != nil {
		c.begins = nanos(*nbf)
	}
	if print != nil {
		raw, err := strict.DecodeString(*print)
		if err != nil || len(raw) != len(c.print) {
			return c, false
		}
		c.print, c.bound = [16]byte(raw), true
		if iat := 0.0; c.expires && o.take("iat", &iat) {
			c.begins = max(c.begins, nanos(iat-mostAhead))
		}
	}
	return c, true
}

// nanos converts a time in seconds to nanoseconds, up to the year 2262.
func nanos(seconds float64) int64 {
	switch {
	case seconds <= 0:
		return 0
	case seconds >= math.MaxInt64/1e9:
		return math.MaxInt64
	}
	return int64(seconds * 1e9)
}

func (c *claims) isFor(audience string) bool { return slices.Contains(c.audience, audience) }
