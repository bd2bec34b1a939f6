package mvcc

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Keys with long common beginnings, zeros at their end and many versions are sorted as a plain
// stable sort sorts them.
func TestPagesSort_AgainstAPlainSort(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	pieces := []string{"\x00", "\x00\x00\x00\x00\x00\x00\x00", "\x07", "\x08", "a", "b", "/registry/", "/pods/default/", "\xff"}
	for range 300 {
		versions := make(pages, 1)
		var list []place
		common := strings.Repeat("x", r.IntN(20))
		most := 1 + r.IntN(6)
		for range r.IntN(1 << r.IntN(12)) {
			key := common
			for range r.IntN(most) {
				key += pieces[r.IntN(len(pieces))]
			}
			if r.IntN(50) == 0 {
				versions = append(versions, page{})
			}
			last := &versions[len(versions)-1].keys
			list = append(list, place{list: uint32(len(versions) - 1), index: uint32(last.len())})
			last.push(key)
		}
		want := slices.Clone(list)
		slices.SortStableFunc(want, func(a, b place) int { return strings.Compare(versions.key(a), versions.key(b)) })
		versions.sort(list, make([]place, len(list)), 0)
		for i := range list {
			list[i].word = 0
		}
		require.Equal(t, want, list)
	}
}
