package segment

import (
	"math"
	"math/rand/v2"
	"sort"
	"testing"

	"github.com/stretchr/testify/require"
)

// The search finds the same entry as a binary search, however unevenly the revisions are spaced.
func TestAbove_AgainstABinarySearch(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		var entries []entry
		next, gaps := entry{main: r.Uint32N(3)}, 1+r.IntN(22)
		for range r.IntN(1 << r.IntN(10)) {
			entries = append(entries, next)
			if gap := r.Uint32N(1 << r.IntN(gaps)); gap > 0 {
				next = entry{main: next.main + gap}
			} else {
				next.sub += 1 + r.Uint32N(3)
			}
		}
		asked := []entry{{}, {main: math.MaxUint32, sub: math.MaxUint32}}
		for _, e := range entries {
			asked = append(asked, e, entry{main: e.main - 1}, entry{main: e.main, sub: e.sub + 1}, entry{main: e.main + 1})
		}
		for _, a := range asked {
			want := sort.Search(len(entries), func(i int) bool {
				return entries[i].main > a.main || entries[i].main == a.main && entries[i].sub > a.sub
			})
			if got := above(entries, a.main, a.sub); got != want {
				require.Equal(t, want, got, "%v in %v", a, entries)
			}
		}
	}
}

// Earlier versions wrote larger blocks.
func TestReader_ReadsBlocksOfAnySize(t *testing.T) {
	r := newRig(t, 1)
	r.append(10)
	require.NoError(t, r.log.Flush())
	active := r.log.writing.active
	require.Greater(t, len(active.entries), 4)
	active.entries = []entry{active.entries[0], active.entries[4]}
	require.NoError(t, r.log.Seal())
	at := len(r.log.mu.now.parts) - 1
	r.append(1) // Open indexes the newest segment anew
	require.NoError(t, r.log.Flush())
	require.NoError(t, r.log.Close(true))
	r.open()
	require.Len(t, r.log.mu.now.parts[at].entries, 2)
	r.check()
	require.NoError(t, r.log.Close(true))
}
