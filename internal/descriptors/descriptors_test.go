package descriptors

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each limit from safeLimit on has room for all shares and for two stores.
func TestDivide_StaysWithinTheLimit(t *testing.T) {
	check := func(limit uint64) {
		s, err := Divide(limit)
		if err != nil {
			t.Fatalf("limit %d: %v", limit, err)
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
	for limit := uint64(safeLimit); limit <= unlimited; limit++ {
		check(limit)
	}
	for _, limit := range []uint64{1<<30 - 1, 1 << 30, 1<<30 + 1, 1 << 32, math.MaxInt64, math.MaxUint64} {
		check(limit)
	}
}

func TestDivide_RefusesALowLimit(t *testing.T) {
	for limit := range uint64(151) {
		_, err := Divide(limit)
		require.EqualError(t, err, fmt.Sprintf("the process may have %d files open, and needs at least 151: raise the limit (ulimit -n)", limit))
	}
}

// Earlier versions started with these limits.
func TestDivide_AcceptsLimitsBelowTheSafeOne(t *testing.T) {
	least, err := Divide(safeLimit)
	require.NoError(t, err)
	for limit := uint64(151); limit < safeLimit; limit++ {
		s, err := Divide(limit)
		require.NoError(t, err)
		require.Equal(t, least, s)
	}
}
