package grpcproxy

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseEndpoint_KeepsTheZone(t *testing.T) {
	for _, text := range []string{"[fe80::1%eth0]:1", "[fe80::1%25eth0]:1", "http://[fe80::1%25eth0]:1"} {
		e, err := parseEndpoint(text, false)
		require.NoError(t, err)
		require.Equal(t, endpoint{address: "[fe80::1%eth0]:1", name: "[fe80::1]:1"}, e)
	}
}
