//go:build !race

package mvcc

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// A large deletion copies each name twice, and no list grows in steps. The race detector would add allocations.
func TestDelete_AllocatesLittleForEachKey(t *testing.T) {
	const keys, keyBytes = 5 * epochLen, 110
	names := make([]string, keys)
	for i := range names {
		names[i] = fmt.Sprintf("%0*d", keyBytes, i)
	}
	for kind, most := range map[string]int{"range": 320, "lease": 280} {
		t.Run(kind, func(t *testing.T) {
			s := open(t, disk.New())
			defer s.Close()
			u, err := Load(s, 1, 1<<20)
			require.NoError(t, err)
			u.epochs.kept = 1
			for _, name := range names {
				u.Put([]byte(name), nil, 7)
			}
			u.End()
			u.Moves()
			u.Publish() // without a commit, so that the store has no background work
			b := s.NewBatch()
			defer b.Discard()

			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			if kind == "lease" {
				u.DeleteLeased(slices.Values(names), keys)
			} else {
				_, _, err = u.DeleteRange([]byte{0}, []byte{0}, nil)
			}
			u.Save(b)
			runtime.ReadMemStats(&after)

			require.NoError(t, err)
			require.Equal(t, keys, b.Len())
			require.Less(t, int(after.TotalAlloc-before.TotalAlloc)/keys, most+2*keyBytes)
		})
	}
}
