package password

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Logins with a timeout arrive three times as fast as the hashes are computed.
func TestKeeper_KeepsItsRateUnderOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hash, logins = 60 * time.Millisecond, 1500
		s := newSlow(t, Options{Parallel: 1}, hash)
		var answers []chan error
		for range logins {
			ctx, cancel := context.WithTimeout(background, time.Second)
			defer cancel()
			answers = append(answers, s.login(ctx, "u", "a", "right"))
			time.Sleep(hash / 3)
		}
		succeeded := 0
		for _, answer := range answers {
			if err := <-answer; err == nil {
				succeeded++
			} else {
				require.ErrorIs(t, err, context.DeadlineExceeded)
			}
		}
		require.GreaterOrEqual(t, succeeded, logins/3)

		ctx, cancel := context.WithTimeout(background, hash+time.Millisecond)
		defer cancel()
		require.NoError(t, <-s.login(ctx, "u", "a", "right"), "without a queue, a login with little time is tried")
	})
}

func TestKeeper_LoginAfterAShortWaitNeedsLittleMargin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlow(t, Options{Parallel: 1}, time.Second)
		s.login(background, "flood", "a", "right")
		time.Sleep(900 * time.Millisecond)
		ctx, cancel := context.WithTimeout(background, 1500*time.Millisecond)
		defer cancel()
		answer := s.login(ctx, "u", "b", "right")
		s.login(background, "flood", "c", "right")
		require.NoError(t, <-answer)
	})
}
