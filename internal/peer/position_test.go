package peer

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPosition_Contradicts(t *testing.T) {
	own := Position{Applied: 10, Revision: 100}
	for other, want := range map[Position]bool{
		{10, 100}: false,
		{10, 101}: true,
		{15, 100}: false,
		{15, 105}: false,
		{15, 106}: true,
		{15, 99}:  true,
		{0, 1}:    false,
	} {
		require.Equal(t, want, own.Contradicts(other), "%+v", other)
		require.Equal(t, want, other.Contradicts(own), "%+v", other)
	}
}
