package caller

import (
	"bytes"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http2/hpack"
)

// HeaderBlock returns the encoded headers of requests for a method. Each connection adds its own :authority.
func HeaderBlock(secure bool, path string, metadata map[string][]string) []byte {
	scheme := "http"
	if secure {
		scheme = "https"
	}
	fields := []string{":method", "POST", ":scheme", scheme, ":path", path, "content-type", "application/grpc", "te", "trailers"}
	for name, values := range metadata {
		for _, v := range values {
			if strings.HasSuffix(name, "-bin") {
				v = encodeBinary(v)
			}
			fields = append(fields, name, v)
		}
	}
	return encodeFields(fields...)
}

// encodeFields encodes pairs of a name and a value.
func encodeFields(pairs ...string) []byte {
	var block bytes.Buffer
	e := hpack.NewEncoder(&block)
	for i := 0; i < len(pairs); i += 2 {
		// Sensitive fields never enter the dynamic table of HPACK, so the block can be sent any number of times.
		e.WriteField(hpack.HeaderField{Name: pairs[i], Value: pairs[i+1], Sensitive: true})
	}
	return block.Bytes()
}

// AppendTimeout appends the header grpc-timeout to a header block. The timeout is rounded up to seconds, so that the
// server's cache of header blocks stays useful. It is left out if it has more than the eight digits that gRPC allows.
func AppendTimeout(block []byte, timeout time.Duration) []byte {
	const name = "\x10\x0cgrpc-timeout" // a literal field that is never indexed
	seconds := int64(max(timeout, 0)/time.Second) + 1
	if seconds > 99_999_999 {
		return block
	}
	value := strconv.FormatInt(seconds, 10) + "S"
	return append(append(append(block, name...), byte(len(value))), value...)
}
