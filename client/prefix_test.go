package client

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Keys are bytes, and need not be UTF-8.
func TestPrefixEnd_CoversExactlyThePrefix(t *testing.T) {
	pieces := []string{"", "\x00", "a", "b", "\x7f", "\x80", "\x81", "\xfe", "\xff", "é", "\ufffd"}
	var keys []string
	for _, a := range pieces {
		for _, b := range pieces {
			keys = append(keys, a+b, a+b+"\xff")
		}
	}
	for _, prefix := range keys {
		end := PrefixEnd(prefix)
		for _, key := range keys {
			inRange := key >= prefix && (end == "\x00" || key < end)
			require.Equal(t, strings.HasPrefix(key, prefix), inRange, "prefix %q, end %q, key %q", prefix, end, key)
		}
	}
}
