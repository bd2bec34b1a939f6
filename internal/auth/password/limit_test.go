package password

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLimitCPU_DelaysOnlyRefusedAddressesForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := New(Options{Cost: MinCost, Parallel: 1, LimitCPU: func() { time.Sleep(urgentAge / 2) }})
		defer k.Close()
		began := time.Now()
		hash, err := k.Hash(t.Context(), "user", "address", "right")
		require.NoError(t, err)
		require.Equal(t, urgentAge, time.Since(began))
		twoLogins := func(password string) time.Duration {
			began, results := time.Now(), make(chan error)
			for range 2 {
				go func() {
					_, err := k.Compare(t.Context(), "user", "address", func() ([]byte, error) { return hash, nil }, password)
					results <- err
				}()
			}
			require.NoError(t, <-results)
			require.NoError(t, <-results)
			return time.Since(began)
		}
		require.Equal(t, urgentAge, twoLogins("right"), "the time in the queue counts")
		require.Greater(t, twoLogins("wrong"), 8*urgentAge)
	})
}
