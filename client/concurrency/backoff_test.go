package concurrency

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
)

// ContendedSTM is NewSTM for a transaction that has used up its immediate retries.
func ContendedSTM(ctx context.Context, c *client.Client, apply func(STM) error) (*client.TxnResponse, error) {
	return retrySTM(ctx, c, apply, contention{conflicts: eagerConflicts, eager: eagerTime})
}

func TestSTM_PausesOnlyAfterLongContention(t *testing.T) {
	for commit, eager := range map[time.Duration]int{time.Millisecond: 1000, time.Second: eagerConflicts} {
		synctest.Test(t, func(t *testing.T) {
			var c contention
			lose := func(ctx context.Context, times int) (paused time.Duration) {
				for range times {
					time.Sleep(time.Minute) // a slow apply function
					began := time.Now()
					c.backOff(ctx, commit)
					pause := time.Since(began)
					require.LessOrEqual(t, pause, 500*time.Millisecond)
					paused += pause
				}
				return paused
			}
			require.Zero(t, lose(t.Context(), eager))
			require.LessOrEqual(t, lose(t.Context(), 1), 2*commit)
			require.Greater(t, lose(t.Context(), 100), 10*time.Second)
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			require.Zero(t, lose(ended, 1))
		})
	}
}
