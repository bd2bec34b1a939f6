package peer

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPosition_Contradicts(t *testing.T) {
	own := Position{Applied: 10, Revision: 100}
	for other, want := range map[Position]bool{
		{Applied: 10, Revision: 100}: false,
		{Applied: 10, Revision: 101}: true,
		{Applied: 15, Revision: 100}: false,
		{Applied: 15, Revision: 105}: false,
		{Applied: 15, Revision: 106}: true,
		{Applied: 15, Revision: 99}:  true,
		{Applied: 0, Revision: 1}:    false,
	} {
		require.Equal(t, want, own.Contradicts(other), "%+v", other)
		require.Equal(t, want, other.Contradicts(own), "%+v", other)
	}
}
