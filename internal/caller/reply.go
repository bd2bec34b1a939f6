package caller

import (
	"encoding/base64"
	"strconv"
	"strings"

	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"golang.org/x/net/http2/hpack"
)

// The header blocks of an ordinary answer of package rpc. They do not use the dynamic table of HPACK, so they need not
// be decoded.
const (
	plainHeaders  = "\x88\x0f\x10\x10application/grpc"
	plainTrailers = "\x00\x0bgrpc-status\x010"
)

// reply has the fields of an answer's headers and trailers.
type reply struct {
	http          string
	code, message string
	details       string
	last          bool // the current header block ends the stream
}

func (r *reply) add(f hpack.HeaderField) {
	switch f.Name {
	case ":status":
		r.http = f.Value
	case "grpc-status":
		r.code = f.Value
	case "grpc-message":
		r.message = f.Value
	case "grpc-status-details-bin":
		r.details = f.Value
	}
}

// merge adds the fields of a later block.
func (r *reply) merge(o *reply) {
	for _, f := range [...]struct{ to, from *string }{{&r.http, &o.http}, {&r.code, &o.code}, {&r.message, &o.message}, {&r.details, &o.details}} {
		if *f.from != "" {
			*f.to = *f.from
		}
	}
}

// status returns the error status of an answer, or nil for OK.
func (r *reply) status() *status.Status {
	if r.code == "0" {
		return nil
	}
	if r.code == "" {
		return status.Newf(codes.Unavailable, "unexpected HTTP status code received from server: %s", r.http)
	}
	code, err := strconv.ParseUint(r.code, 10, 32)
	if err != nil {
		return status.Newf(codes.Internal, "malformed grpc-status: %q", r.code)
	}
	if r.details != "" {
		var p spb.Status
		if b, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(r.details, "=")); err == nil && proto.Unmarshal(b, &p) == nil {
			return status.FromProto(&p)
		}
	}
	return status.New(codes.Code(code), percentDecode(r.message))
}

// percentDecode undoes the encoding of grpc-message.
func percentDecode(s string) string {
	if !strings.Contains(s, "%") {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '%' && i+2 < len(s) {
			if c, err := strconv.ParseUint(s[i+1:i+3], 16, 8); err == nil {
				b.WriteByte(byte(c))
				i += 2
				continue
			}
		}
		b.WriteByte(s[i])
	}
	return b.String()
}

func encodeBinary(v string) string { return base64.RawStdEncoding.EncodeToString([]byte(v)) }
