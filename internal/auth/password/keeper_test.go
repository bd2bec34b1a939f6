package password

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/bcrypt"
)

var background = context.Background()

// of returns a lookup with the result hash.
func of(hash []byte) func() ([]byte, error) { return func() ([]byte, error) { return hash, nil } }

func TestKeeper_HashesAndCompares(t *testing.T) {
	k := New(Options{Cost: MinCost})
	defer k.Close()
	for _, password := range []string{"secret", "", "mit Umlauten: äöü", "a\x00b", strings.Repeat("x", MaxLength)} {
		hash, err := k.Hash(background, "alice", "a", password)
		require.NoError(t, err)
		cost, err := bcrypt.Cost(hash)
		require.NoError(t, err)
		require.Equal(t, MinCost, cost)
		require.NoError(t, bcrypt.CompareHashAndPassword(hash, []byte(password)))

		ok, err := k.Compare(background, "alice", "a", of(hash), password)
		require.NoError(t, err)
		require.True(t, ok)
		for _, wrong := range []string{password + "y", "Secret", "a"} {
			ok, err = k.Compare(background, "alice", "a", of(hash), wrong)
			require.NoError(t, err)
			require.False(t, ok, "%q for %q", wrong, password)
		}
	}
	_, err := k.Hash(background, "alice", "a", strings.Repeat("x", MaxLength+1))
	require.ErrorIs(t, err, ErrTooLong)
	require.ErrorContains(t, err, "72 bytes")
}

// A login of an unknown user, or with a damaged hash, takes the time of a wrong password, and fails.
func TestKeeper_ComparesForUnknownUsers(t *testing.T) {
	k := New(Options{Cost: MinCost + 1})
	defer k.Close()
	var compared [][]byte
	k.compare = func(hash, password []byte, pause func() error) (bool, error) {
		compared = append(compared, hash)
		return matches(hash, password, pause)
	}
	known, err := k.Hash(background, "alice", "a", "secret")
	require.NoError(t, err)
	for _, hash := range [][]byte{nil, {}, []byte("not a hash"), known[:20], []byte("$2a$05$" + strings.Repeat("!", 22) + strings.Repeat("a", 31)), known} {
		ok, err := k.Compare(background, "alice", "a", of(hash), "wrong")
		require.NoError(t, err)
		require.False(t, ok)
	}
	require.Len(t, compared, 6)
	for _, hash := range compared {
		cost, err := bcrypt.Cost(hash)
		require.NoError(t, err)
		require.Equal(t, MinCost+1, cost)
		require.Len(t, hash, len(known))
	}
	require.Equal(t, bcrypt.ErrMismatchedHashAndPassword, bcrypt.CompareHashAndPassword(k.dummy, nil), "it is well formed")
	require.False(t, bytes.Equal(k.dummy, New(Options{Cost: MinCost + 1}).dummy))

	// Only MaxLength bytes of a password are hashed.
	k.compare = func(_, password []byte, _ func() error) (bool, error) {
		require.LessOrEqual(t, len(password), MaxLength)
		return true, nil
	}
	ok, err := k.Compare(background, "alice", "a", of(known), strings.Repeat("x", 1<<20))
	require.NoError(t, err)
	require.False(t, ok)
	ok, err = k.Compare(background, "alice", "a", of(nil), "x")
	require.NoError(t, err)
	require.False(t, ok, "the dummy hash is no user's")
}

// An operator lowers --bcrypt-cost, because logins take long. Users whose hashes have the earlier cost
// can still log in.
func TestKeeper_ComparesHashesOfAnEarlierCost(t *testing.T) {
	k := New(Options{Cost: MinCost})
	defer k.Close()
	for cost, compared := range map[int]bool{foreignCost + 1: true, storedCost: true, storedCost + 1: false} {
		hash := dummy(cost)
		k.compare = func(with, _ []byte, _ func() error) (bool, error) { return bytes.Equal(with, hash), nil }
		ok, err := k.Compare(background, "alice", "a", of(hash), "secret")
		require.NoError(t, err)
		require.Equal(t, compared, ok, "cost %d", cost)
		require.False(t, k.Comparable(hash), "a client could store a hash of cost %d", cost)
	}
}

// slowRounds is the number of rounds of a slow hash.
const slowRounds = 10

// slow is a Keeper with slow hashes, measured by the clock of the bubble. It counts them.
type slow struct {
	*Keeper
	mu struct {
		sync.Mutex
		running, most int
		order         []string // of the ends of the hashes
	}
}

func newSlow(t *testing.T, o Options, takes time.Duration) *slow {
	s := &slow{Keeper: New(o)}
	s.compare = func(_, password []byte, pause func() error) (bool, error) {
		s.mu.Lock()
		s.mu.running++
		s.mu.most = max(s.mu.most, s.mu.running)
		s.mu.Unlock()
		var err error
		for i := 0; i < slowRounds && err == nil; i++ {
			time.Sleep(takes / slowRounds)
			err = pause()
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.running--
		s.mu.order = append(s.mu.order, string(password))
		return strings.HasPrefix(string(password), "right"), err
	}
	t.Cleanup(func() {
		s.Close()
		time.Sleep(2 * time.Hour) // of the bubble's clock: until no hash is computed
	})
	return s
}

var someHash = []byte("$2a$04$......................abcdefghijklmnopqrstuvwxyzabcde")

// login compares on a goroutine of its own and returns a channel for the error.
func (s *slow) login(ctx context.Context, user, address, password string) chan error {
	done := make(chan error, 1)
	go func() {
		ok, err := s.Compare(ctx, user, address, of(someHash), password)
		if err == nil && ok != strings.HasPrefix(password, "right") {
			err = errors.New("the answer is another's")
		}
		done <- err
	}()
	synctest.Wait()
	return done
}

// held returns the number of calls in the queue, and of those that compute.
func held(k *Keeper) (waiting, running int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.queue.len(), k.mu.running
}

// A failed lookup ends the call. After Close there is no lookup.
func TestKeeper_LooksUpTheHashAfterTheQueue(t *testing.T) {
	k := New(Options{Cost: MinCost})
	failed := errors.New("not now")
	_, err := k.Compare(background, "u", "a", func() ([]byte, error) { return nil, failed }, "x")
	require.ErrorIs(t, err, failed)
	waiting, running := held(k)
	require.Zero(t, waiting+running)
	k.Close()
	_, err = k.Compare(background, "u", "a", func() ([]byte, error) { panic("looked up") }, "x")
	require.ErrorIs(t, err, ErrClosed)
}

func TestKeeper_BoundsParallelHashes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlow(t, Options{Parallel: 3}, 50*time.Millisecond)
		var all []chan error
		for i := range 12 {
			all = append(all, s.login(background, "u", "a", fmt.Sprint(i)))
		}
		for _, done := range all {
			require.NoError(t, <-done)
		}
		require.Equal(t, 3, s.mu.most)
	})
}

func TestKeeper_RefusedAddressUsesFewProcessorsBesideRequests(t *testing.T) {
	for _, c := range []struct {
		name, password string
		requests       bool
		most           int
	}{
		{"wrong passwords beside requests", "wrong", true, 2},
		{"wrong passwords at an idle member", "wrong", false, 8},
		{"right passwords beside requests", "right", true, 8},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const takes = 50 * time.Millisecond
				s := newSlow(t, Options{Parallel: 8}, takes)
				ctx, stop := context.WithCancel(background)
				var requests sync.WaitGroup
				defer requests.Wait()
				defer stop()
				requests.Go(func() {
					for ; c.requests && ctx.Err() == nil; time.Sleep(time.Millisecond) {
						s.GiveWay()
					}
				})
				all := []chan error{s.login(background, "u", "a", "a typo")}
				for range 100 {
					all = append(all, s.login(background, "u", "a", c.password))
				}
				time.Sleep(4*takes + takes/2)
				_, running := held(s.Keeper)
				require.Equal(t, c.most, running)

				began := time.Now()
				require.NoError(t, <-s.login(background, "v", "b", "right"))
				require.Less(t, time.Since(began), 4*takes, "a login from another address")
				for _, done := range all {
					require.NoError(t, <-done)
				}
			})
		})
	}
}

// Each client of the flood waits for its answer or gives up, so the queue is empty at first.
func TestKeeper_LimitsAFloodOfFewClients(t *testing.T) {
	const takes = 50 * time.Millisecond
	for _, patience := range []time.Duration{time.Hour, takes / 2} {
		synctest.Test(t, func(t *testing.T) {
			s := newSlow(t, Options{Parallel: 8}, takes)
			ctx, stop := context.WithCancel(background)
			var clients sync.WaitGroup
			defer clients.Wait()
			defer stop()
			clients.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
					s.GiveWay()
				}
			})
			for range 8 {
				time.Sleep(time.Millisecond)
				clients.Go(func() {
					for ctx.Err() == nil {
						call, cancel := context.WithTimeout(ctx, patience)
						_, _ = s.Compare(call, "u", "a", of(someHash), "wrong")
						cancel()
					}
				})
			}
			synctest.Sleep(10 * takes)
			_, running := held(s.Keeper)
			require.Equal(t, 2, running, "patience %v", patience)
		})
	}
}

// A flood from one address, for any number of users, does not delay logins from others.
func TestKeeper_FloodFromOneAddressDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const takes = 50 * time.Millisecond
		s := newSlow(t, Options{Parallel: 1}, takes)
		ctx, stop := context.WithCancel(background)
		var flood sync.WaitGroup
		for i := range 100 {
			flood.Go(func() {
				for n := 0; ctx.Err() == nil; n++ {
					_, err := s.Compare(ctx, fmt.Sprint("user ", i, n), "bad", of(nil), "guess")
					if errors.Is(err, ErrBusy) {
						time.Sleep(50 * time.Millisecond)
					}
				}
			})
		}
		time.Sleep(20 * time.Second)
		// It waits for the hash that is being computed, one more of the flood's, and its own.
		moment := 4 * takes
		for range 5 {
			began := time.Now()
			ok, err := s.Compare(ctx, "alice", "good", of(someHash), "right")
			require.NoError(t, err)
			require.True(t, ok)
			require.Less(t, time.Since(began), moment)
		}
		stop()
		flood.Wait()
	})
}

func TestQueue_Turns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlow(t, Options{Parallel: 1}, time.Millisecond)
		var all []chan error
		for _, l := range []struct{ user, address, name string }{
			{"x", "x", "first"}, // it computes before the others arrive
			{"u", "a", "a u 1"}, {"u", "a", "a u 2"}, {"u", "a", "a u 3"}, {"v", "a", "a v 1"},
			{"w", "b", "b w 1"}, {"w", "b", "b w 2"},
			{"u", "c", "c u 1"},
		} {
			all = append(all, s.login(background, l.user, l.address, l.name))
		}
		for _, done := range all {
			require.NoError(t, <-done)
		}
		require.Equal(t, []string{"first", "a u 1", "b w 1", "a v 1", "c u 1", "b w 2", "a u 2", "a u 3"}, s.mu.order)
	})
}

func TestKeeper_DisplacesCallsOfTheBusiest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlow(t, Options{Parallel: 1, Queue: 4}, time.Hour)
		s.login(background, "x", "x", "computes")
		first := s.login(background, "u", "a", "1")
		second := s.login(background, "u", "a", "2")
		third := s.login(background, "u", "a", "3")
		other := s.login(background, "v", "a", "4")
		refused := func(done chan error) {
			t.Helper()
			select {
			case err := <-done:
				require.ErrorIs(t, err, ErrBusy)
			default:
				require.Fail(t, "the call waits")
			}
		}
		waits := func(all ...chan error) {
			t.Helper()
			for _, done := range all {
				require.Empty(t, done)
			}
		}
		// The busiest user of an address is displaced by a less busy one of the same address.
		refused(s.login(background, "u", "a", "5"))
		newcomer := s.login(background, "w", "a", "6")
		refused(third)
		waits(first, second, other, newcomer)
		// The busiest address is displaced by others, until they have equally many calls.
		b1 := s.login(background, "u", "b", "7")
		refused(second)
		b2 := s.login(background, "u", "b", "8")
		refused(newcomer)
		waits(first, other, b1, b2)
		c := s.login(background, "u", "c", "9")
		refused(b2)
		d := s.login(background, "u", "d", "10")
		refused(other)
		refused(s.login(background, "u", "e", "11"))
		refused(s.login(background, "u", "c", "12"))
		waits(first, b1, c, d)
		waiting, running := held(s.Keeper)
		require.Equal(t, []int{4, 1}, []int{waiting, running})
		s.Close()
		for _, done := range []chan error{first, b1, c, d} {
			require.ErrorIs(t, <-done, ErrClosed)
		}
		require.ErrorIs(t, <-s.login(background, "u", "a", "13"), ErrClosed)
		_, err := s.Hash(background, "u", "a", "14")
		require.ErrorIs(t, err, ErrClosed)
		s.Close()
	})
}

// The queue is full, and a new call displaces another one.
func TestQueue_Displaced(t *testing.T) {
	for _, tc := range []struct {
		waiting        string // user@address, the oldest first
		user, from     string
		displaces      string
		displacesIndex int
	}{
		{"", "u", "a", "", 0},
		{"u@a", "v", "b", "", 0},
		{"u@a u@b", "u", "a", "", 0},
		{"u@a u@a", "u", "b", "u@a", 1},
		{"u@a u@a u@b", "u", "b", "", 0},
		{"u@a u@a u@a u@b", "u", "b", "u@a", 2},
		{"u@a v@a w@a", "x", "b", "w@a", 0},
		{"u@a v@a u@a", "x", "b", "u@a", 1},
		{"u@a v@a", "v", "a", "", 0},
		{"u@a u@a v@a", "v", "a", "", 0},
		{"u@a u@a", "v", "a", "u@a", 1},
		{"u@a u@a u@b u@b", "v", "b", "u@b", 1},
		{"u@a u@a u@a u@b u@b", "v", "b", "u@b", 1},
		{"u@a u@b", "v", "c", "u@b", 0},
		{"u@a u@b v@c", "v", "c", "", 0},
	} {
		var q queue
		came := map[string][]*waiter{}
		for at := range strings.FieldsSeq(tc.waiting) {
			user, from, _ := strings.Cut(at, "@")
			came[at] = append(came[at], q.push(user, from))
		}
		var want *waiter
		if tc.displaces != "" {
			want = came[tc.displaces][tc.displacesIndex]
		}
		require.True(t, want == q.displaced(tc.user, tc.from, true), "%s: %s@%s", tc.waiting, tc.user, tc.from)
	}
}

func TestKeeper_CancelledInTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlow(t, Options{Parallel: 1}, 10*time.Second)
		runs := s.login(background, "u", "a", "right")
		ctx, cancel := context.WithTimeout(background, time.Second)
		defer cancel()
		gone := s.login(ctx, "u", "b", "1")
		stays := s.login(background, "u", "c", "2")
		require.ErrorIs(t, <-gone, context.DeadlineExceeded)
		waiting, _ := held(s.Keeper)
		require.Equal(t, 1, waiting)
		require.NoError(t, <-runs)
		require.NoError(t, <-stays)
		require.Equal(t, []string{"right", "2"}, s.mu.order)
		require.ErrorIs(t, <-s.login(ctx, "u", "a", "late"), context.DeadlineExceeded)
		synctest.Wait()
		waiting, running := held(s.Keeper)
		require.Zero(t, waiting+running)
	})
}

// A call may be cancelled and admitted at the same moment. Its place is released in either
// order.
func TestKeeper_CancelledWhenAdmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlow(t, Options{Parallel: 1}, 10*time.Millisecond)
		for range 200 {
			runs := s.login(background, "u", "a", "right")
			ctx, cancel := context.WithTimeout(background, 10*time.Millisecond)
			var all []chan error
			for range 3 {
				all = append(all, s.login(ctx, "u", "b", "right"))
			}
			require.NoError(t, <-runs)
			for _, done := range all {
				if err := <-done; err != nil {
					require.ErrorIs(t, err, context.DeadlineExceeded)
				}
			}
			cancel()
			synctest.Wait()
			waiting, running := held(s.Keeper)
			require.Zero(t, waiting+running)
		}
	})
}

// Calls that are cancelled at any moment release their place.
func TestKeeper_ManyCancelledCalls(t *testing.T) {
	k := New(Options{Cost: MinCost, Parallel: 2, Queue: 8})
	defer k.Close()
	hash, err := k.Hash(background, "u", "a", "right")
	require.NoError(t, err)
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			for n := range 50 {
				ctx, cancel := context.WithTimeout(background, time.Duration(n*i)*50*time.Microsecond)
				ok, err := k.Compare(ctx, fmt.Sprint("u", n%3), fmt.Sprint("a", i%4), of(hash), "right")
				if !ok && !errors.Is(err, ErrBusy) && !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("a right password was refused: %v", err)
				}
				cancel()
			}
		})
	}
	all.Wait()
	waiting, running := held(k)
	require.Zero(t, waiting+running)
	require.Empty(t, k.mu.queue.addresses)
	require.Empty(t, k.mu.queue.users)
	require.Empty(t, k.mu.queue.pairs)
	ok, err := k.Compare(background, "u", "a", of(hash), "right")
	require.NoError(t, err)
	require.True(t, ok)
}

func BenchmarkCompare(b *testing.B) {
	k := New(Options{})
	defer k.Close()
	hash, err := k.Hash(background, "u", "a", "right")
	require.NoError(b, err)
	for _, tc := range []struct {
		name string
		hash []byte
	}{{"known", hash}, {"unknown", nil}} {
		b.Run(tc.name, func(b *testing.B) {
			for b.Loop() {
				if _, err := k.Compare(background, "u", "a", of(tc.hash), "wrong"); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// The cost of a call without the hash.
func BenchmarkQueue(b *testing.B) {
	k := New(Options{})
	defer k.Close()
	k.compare = func(_, _ []byte, _ func() error) (bool, error) { return false, nil }
	for b.Loop() {
		if _, err := k.Compare(background, "u", "a", of(nil), "wrong"); err != nil {
			b.Fatal(err)
		}
	}
}
