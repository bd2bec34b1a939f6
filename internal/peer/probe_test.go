package peer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLeastSkew_ExcludesTheDurationOfTheProbe(t *testing.T) {
	for stamp, want := range map[time.Duration]time.Duration{-2: -2, 0: 0, 4: 0, 6: 2} {
		require.Equal(t, want*time.Second, leastSkew(stamp*time.Second, 4*time.Second))
	}
}
