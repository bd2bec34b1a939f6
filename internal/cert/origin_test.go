package cert

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAnyMatches_TakesTheTimeOfOneLookup(t *testing.T) {
	errDNS := errors.New("server misbehaving")
	lookup := func(_ context.Context, name string) (bool, error) {
		if name == "hangs" {
			time.Sleep(time.Minute) // as a reverse lookup, it ignores the end of the context
		}
		time.Sleep(time.Second)
		return name == "right", map[string]error{"fails": errDNS}[name]
	}
	for _, c := range []struct {
		names []string
		found bool
		err   error
	}{
		{[]string{"hangs", "fails", "other", "right"}, true, nil},
		{append(make([]string, mostLookups-1), "right", "hangs"), true, nil},
		{[]string{"other", "fails"}, false, errDNS},
		{[]string{"other", "another"}, false, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			found, err := anyMatches(t.Context(), c.names, lookup)
			require.Equal(t, c.found, found)
			require.ErrorIs(t, err, c.err)
			require.Equal(t, time.Second, time.Since(began))
			time.Sleep(time.Hour) // all goroutines must end
		})
	}
}
