package ctl

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBytesText_EscapesEachByteWithHex(t *testing.T) {
	var hex tool
	hex.global.hex = true
	for c := range 256 {
		require.Equal(t, fmt.Sprintf(`\x61\x%02x`, c), hex.bytesText([]byte{'a', byte(c)}))
	}
}

func BenchmarkBytesText(b *testing.B) {
	var hex tool
	hex.global.hex = true
	value := make([]byte, 10<<10)
	b.SetBytes(int64(len(value)))
	for b.Loop() {
		hex.bytesText(value)
	}
}
