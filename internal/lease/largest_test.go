package lease

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLargest_KeepsToItsBounds(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	for range 300 {
		s, counts := newState(), make([]int, 2+rng.IntN(20))
		for id := 1; id < len(counts); id++ {
			counts[id] = 1 + rng.IntN(1<<rng.IntN(12))
			for i := range counts[id] {
				s.keys.Set(hanging{int64(id), fmt.Sprintf("%0*d", 5+id, i)})
			}
		}
		v, _ := s.Publish()
		got := v.Largest()
		require.LessOrEqual(t, got.Keys, counts[got.ID])
		require.GreaterOrEqual(t, got.Keys, slices.Max(counts)-v.keys.Len()/32)
		require.EqualValues(t, 5+got.ID, got.NameBytes)
	}
}

func TestLargest_IgnoresOneLongName(t *testing.T) {
	s := newState()
	for _, key := range []string{"a", strings.Repeat("b", 1000), "c"} {
		s.keys.Set(hanging{-1, key})
	}
	v, _ := s.Publish()
	require.Equal(t, Size{ID: -1, Keys: 3, NameBytes: 1}, v.Largest())
}

func TestLargest_IsZeroWithoutKeys(t *testing.T) {
	v, _ := newState().Publish()
	require.Zero(t, v.Largest())
}
