package descriptors

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each limit is either refused, or has room for all shares and for two stores.
func TestDivide_StaysWithinTheLimit(t *testing.T) {
	check := func(limit uint64) {
		s, err := Divide(limit)
		if err != nil {
			require.Less(t, limit, uint64(230), err)
			return
		}
		switch sum := own + 2*s.Tables + s.Clients + s.Peers + s.Metrics; {
		case uint64(sum) > limit:
			t.Fatalf("limit %d: %+v needs %d descriptors", limit, s, sum)
		case s.Tables < fewestTables || s.Clients < 12 || s.Peers < 16 || s.Metrics < 4:
			t.Fatalf("limit %d: a share of %+v is too small", limit, s)
		case limit >= 400 && uint64(s.Clients) <= min(limit, 1<<30)/4:
			t.Fatalf("limit %d: %+v has too few for clients", limit, s)
		}
	}
	for limit := range uint64(unlimited + 1) {
		check(limit)
	}
	for _, limit := range []uint64{1<<30 - 1, 1 << 30, 1<<30 + 1, 1 << 32, math.MaxInt64, math.MaxUint64} {
		check(limit)
	}
}

func TestDivide_RefusesALowLimit(t *testing.T) {
	for limit := range uint64(230) {
		_, err := Divide(limit)
		require.EqualError(t, err, fmt.Sprintf("the process may have %d files open, and needs at least 230: raise the limit (ulimit -n)", limit))
	}
}
