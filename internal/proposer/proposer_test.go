package proposer

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The counters of two members with the same low bytes, or of two runs of one member, do not begin close to each other.
func TestFirstRequestID_IsSpreadOut(t *testing.T) {
	ranges := map[uint64]bool{}
	for range 100 {
		id := FirstRequestID(0x8e9e05c52164694d)
		require.EqualValues(t, 0x694d, id>>48)
		require.Zero(t, id&(1<<47), "the counter has room to grow")
		ranges[id>>32] = true
	}
	require.Greater(t, len(ranges), 90)
}
