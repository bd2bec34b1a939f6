package client

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func covered(spans []span, key string) bool {
	return slices.ContainsFunc(spans, func(s span) bool {
		if len(s.end) == 0 {
			return key == string(s.key)
		}
		return key >= string(s.key) && (string(s.end) == "\x00" || key < string(s.end))
	})
}

func TestMerged_CoversEveryWrittenKey(t *testing.T) {
	const keys = 200
	name := func(i int) []byte { return fmt.Append(nil, i) }
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		all := make([]span, 1+random.IntN(20))
		for i := range all {
			all[i].key = name(random.IntN(keys))
			switch kind := random.IntN(40); {
			case kind == 0:
				all[i].end = []byte{0}
			case kind < 6:
				all[i].end = name(random.IntN(keys))
			}
		}
		most := random.IntN(20) - 1
		spans := merged(slices.Clone(all), most)
		require.LessOrEqual(t, len(spans), max(most, 1))
		for i := range keys {
			key := string(name(i))
			require.True(t, covered(spans, key) || !covered(all, key), "%s in %q, merged to %q", key, all, spans)
		}
	}
}

func TestMerged_SparesTheKeysBetweenDistantPrefixes(t *testing.T) {
	all := []span{{key: []byte("z")}}
	for i := range 100 {
		all = append(all, span{key: fmt.Append(nil, "a/", i)})
	}
	require.False(t, covered(merged(all, 2), "m"))
}
