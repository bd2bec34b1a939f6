package password

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/processors"
)

// A hash is abandoned soon after its call was cancelled, and by Close.
func TestKeeper_EndsHashesThatAreNotNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlow(t, Options{Parallel: 1}, time.Hour)
		ctx, cancel := context.WithCancel(background)
		cancelled, next := s.login(ctx, "u", "a", "right"), s.login(background, "u", "b", "right")
		began := time.Now()
		cancel()
		require.ErrorIs(t, <-cancelled, context.Canceled)
		synctest.Wait()
		waiting, running := held(s.Keeper)
		require.Equal(t, []int{0, 1}, []int{waiting, running}, "the next call computes")
		s.Close()
		require.ErrorIs(t, <-next, ErrClosed)
		require.LessOrEqual(t, time.Since(began), 2*time.Hour/slowRounds)
	})
}

// An address that has filled its part of the queue does not block others. The same holds for
// one user of an address.
func TestKeeper_BoundsCallsOfOneAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlow(t, Options{Parallel: 1, Queue: 100, PerAddress: 3}, time.Hour)
		s.login(background, "x", "x", "computes")
		var waiting []chan error
		for range 3 {
			waiting = append(waiting, s.login(background, "u", "a", "1"))
		}
		require.ErrorIs(t, <-s.login(background, "u", "a", "2"), ErrBusy)
		other := s.login(background, "v", "a", "3")
		require.ErrorIs(t, <-waiting[2], ErrBusy, "the last call of the busiest user")
		elsewhere := s.login(background, "u", "b", "4")
		for _, done := range append(waiting[:2], other, elsewhere) {
			require.Empty(t, done)
		}
	})
}

// Hashing takes no processor from other goroutines. The extra processors are released when no
// hashes are computed any more.
func TestKeeper_LendsProcessors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before := runtime.GOMAXPROCS(0)
		one, two := newSlow(t, Options{Parallel: 2}, 3*idle), newSlow(t, Options{Parallel: 3}, idle/10)
		logsIn := one.login(background, "u", "a", "right")
		require.Equal(t, before+2, runtime.GOMAXPROCS(0))
		for range 20 {
			require.NoError(t, <-two.login(background, "u", "a", "right"))
			require.Equal(t, before+5, runtime.GOMAXPROCS(0))
		}
		require.Equal(t, before, processors.Own())
		require.NoError(t, <-logsIn)
		time.Sleep(2*idle + time.Second)
		require.Equal(t, before, runtime.GOMAXPROCS(0))
		two.login(background, "u", "a", "right")
		require.Equal(t, before+3, runtime.GOMAXPROCS(0))
		two.Close()
		require.Equal(t, before, runtime.GOMAXPROCS(0))
	})
}

// A flood of logins for one user does not delay another user's, whether it comes from the same
// address or from many.
func TestKeeper_FloodForOneUserDelaysNoOther(t *testing.T) {
	for _, tc := range []struct {
		addresses int
		from      string
	}{{1, "address 0"}, {1, "elsewhere"}, {200, "elsewhere"}} {
		synctest.Test(t, func(t *testing.T) {
			const takes = 50 * time.Millisecond
			s := newSlow(t, Options{Parallel: 1, Queue: 100}, takes)
			for i := range 300 {
				s.login(background, "alice", fmt.Sprint("address ", i%tc.addresses), "guess")
			}
			for range 5 {
				began := time.Now()
				require.NoError(t, <-s.login(background, "bob", tc.from, "right"))
				require.LessOrEqual(t, time.Since(began), 3*takes)
			}
		})
	}
}

// After a restart many clients log in at once. All of them wait for their turn, and all
// processors compute hashes.
func TestKeeper_TakesManyLoginsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlow(t, Options{}, 50*time.Millisecond)
		var all []chan error
		for i := range 5000 {
			all = append(all, s.login(background, "app", strings.Repeat("a", i/1000), "right"))
		}
		began := time.Now()
		for _, done := range all {
			require.NoError(t, <-done)
		}
		require.Equal(t, max(1, processors.Own()/share), s.mu.most)
		require.LessOrEqual(t, time.Since(began), 5000*50*time.Millisecond/time.Duration(s.mu.most))
	})
}

// A login that waits for a leader does not block a later one afterwards.
func TestKeeper_ReleasesAfterAFailedLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlow(t, Options{Parallel: 1}, 50*time.Millisecond)
		noLeader := errors.New("no leader")
		_, err := s.Compare(background, "u", "a", func() ([]byte, error) { return nil, noLeader }, "x")
		require.ErrorIs(t, err, noLeader)
		began := time.Now()
		require.NoError(t, <-s.login(background, "u", "a", "right"))
		require.Equal(t, 50*time.Millisecond, time.Since(began))
	})
}
