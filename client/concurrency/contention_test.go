package concurrency_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	"etcd.alt/client/concurrency"
)

// For a while, a rival writes the key just before each transaction. A slow machine only lowers the count.
func TestRecipes_BackOffWhileTheyLose(t *testing.T) {
	address, h := open(t), &hook{}
	rival, c := connect(t, address), h.connect(t, address)
	m := concurrency.NewMutex(session(t, c), "lock")
	require.NoError(t, m.Lock(within(t)))
	key := m.Key()
	stm := func(ctx context.Context) error {
		_, err := concurrency.ContendedSTM(ctx, c, func(s concurrency.STM) error {
			s.Put("copy", s.Get(key))
			return nil
		})
		return err
	}
	for name, call := range map[string]func(context.Context) error{"Mutex": m.Lock, "STM": stm} {
		t.Run(name, func(t *testing.T) {
			lost, began := 0, time.Now()
			h.set(func(ctx context.Context, method string, _ any, send func() error) error {
				if strings.HasSuffix(method, "Txn") && time.Since(began) < 150*time.Millisecond {
					lost++
					if _, err := rival.Put(ctx, key, "", client.WithIgnoreLease()); err != nil {
						return err
					}
				}
				return send()
			})
			require.NoError(t, call(within(t)))
			require.Less(t, lost, 50)
		})
	}
}

func TestSTM_RetriesOnlyItsOwnCompactedReads(t *testing.T) {
	c, runs := connect(t, open(t)), 0
	_, err := concurrency.NewSTM(within(t), c, func(s concurrency.STM) error {
		runs++
		require.LessOrEqual(t, runs, 2)
		if s.Get("a") == "" {
			res, err := c.Put(within(t), "a", "v")
			require.NoError(t, err)
			_, err = c.Compact(within(t), res.Header.Revision)
			require.NoError(t, err)
		}
		s.Get("b")
		_, err := c.Get(within(t), "a", client.WithRev(1))
		return err
	})
	require.ErrorIs(t, err, errs.Compacted)
	require.Equal(t, 2, runs)
}
