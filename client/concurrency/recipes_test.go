package concurrency_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/client/concurrency"
)

// losing returns a network that loses every nth request or its answer, in turn.
func losing(t *testing.T, nth int64) *hook {
	h, calls := &hook{}, &atomic.Int64{}
	h.set(func(_ context.Context, _ string, _ any, send func() error) error {
		n := calls.Add(1)
		if n%nth != 0 {
			return send()
		}
		if n/nth%2 == 0 {
			return cut
		}
		if err := send(); err != nil {
			return err
		}
		return cut
	})
	t.Cleanup(func() { require.Greater(t, calls.Load(), 2*nth, "nothing was lost") })
	return h
}

func TestRWMutex_ManyReadersOrOneWriter(t *testing.T) {
	address, h := open(t), losing(t, 7)
	var readers, writers atomic.Int64
	var wg sync.WaitGroup
	for i := range 6 {
		s := session(t, h.connect(t, address))
		wg.Go(func() {
			m := concurrency.NewRWMutex(s, "lock")
			for range 5 {
				if i%3 == 0 {
					require.NoError(t, m.Lock(within(t)))
					require.Equal(t, int64(1), writers.Add(1))
					require.Zero(t, readers.Load())
					require.Positive(t, m.Revision())
					writers.Add(-1)
					require.NoError(t, m.Unlock(within(t)))
					continue
				}
				require.NoError(t, m.RLock(within(t)))
				readers.Add(1)
				require.Zero(t, writers.Load())
				time.Sleep(5 * time.Millisecond)
				readers.Add(-1)
				require.NoError(t, m.RUnlock(within(t)))
			}
		})
	}
	wg.Wait()

	both := []*concurrency.RWMutex{concurrency.NewRWMutex(session(t, connect(t, address)), "lock"), concurrency.NewRWMutex(session(t, connect(t, address)), "lock")}
	for _, m := range both {
		require.NoError(t, m.RLock(within(t)), "readers share the lock")
	}
	for _, m := range both {
		require.NoError(t, m.RUnlock(within(t)))
	}

	// A reader that comes after a waiting writer waits, too.
	c := connect(t, address)
	first, writer, second := concurrency.NewRWMutex(session(t, c), "lock"), concurrency.NewRWMutex(session(t, c), "lock"), concurrency.NewRWMutex(session(t, c), "lock")
	require.NoError(t, first.RLock(within(t)))
	locked := make(chan error, 1)
	go func() { locked <- writer.Lock(within(t)) }()
	require.Eventually(t, func() bool {
		res, err := c.Get(within(t), "lock/write/", client.WithPrefix())
		return err == nil && len(res.Kvs) == 1
	}, time.Minute, time.Millisecond)
	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, second.RLock(short), context.DeadlineExceeded)
	require.NoError(t, first.RUnlock(within(t)))
	require.NoError(t, <-locked)
	require.NoError(t, writer.Unlock(within(t)))
	require.NoError(t, second.RLock(within(t)))
}

func TestBarrier_OpensWhenAllHaveReleasedIt(t *testing.T) {
	c := connect(t, open(t))
	one, two, dies := session(t, c), session(t, c), session(t, c)
	var held []*concurrency.Barrier
	for _, s := range []*concurrency.Session{one, two, dies} {
		b := concurrency.NewBarrier(s, "gate")
		require.NoError(t, b.Hold(within(t)))
		held = append(held, b)
	}
	opened := make(chan error, 1)
	go func() { opened <- concurrency.NewBarrier(one, "gate").Wait(within(t)) }()
	require.NoError(t, held[0].Release(within(t)))
	require.NoError(t, held[1].Release(within(t)))
	select {
	case err := <-opened:
		require.Fail(t, "the barrier is held", "%v", err)
	case <-time.After(50 * time.Millisecond):
	}
	require.NoError(t, dies.Close(within(t)))
	require.NoError(t, <-opened)
}

func TestDoubleBarrier_AllEnterAndLeaveTogether(t *testing.T) {
	address, h := open(t), losing(t, 11)
	const members, rounds = 4, 4
	var entered, left atomic.Int64
	var wg sync.WaitGroup
	for range members {
		s := session(t, h.connect(t, address))
		wg.Go(func() {
			b := concurrency.NewDoubleBarrier(s, "work", members)
			for round := int64(1); round <= rounds; round++ {
				entered.Add(1)
				require.NoError(t, b.Enter(within(t)))
				require.GreaterOrEqual(t, entered.Load(), round*members, "a member has entered alone")
				left.Add(1)
				require.NoError(t, b.Leave(within(t)))
				require.GreaterOrEqual(t, left.Load(), round*members, "a member has left alone")
			}
		})
	}
	wg.Wait()

	b := concurrency.NewDoubleBarrier(session(t, connect(t, address)), "work", 2)
	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, b.Enter(short), context.DeadlineExceeded)
	isFree(t, connect(t, address), "work")
	require.ErrorContains(t, b.Leave(within(t)), "without Enter")
}

// Sessions that end without Leave must not leave the barrier open for others.
func TestDoubleBarrier_ClosesWhenAllMembersHaveEnded(t *testing.T) {
	address := open(t)
	var wg sync.WaitGroup
	for range 2 {
		s := session(t, connect(t, address))
		wg.Go(func() {
			require.NoError(t, concurrency.NewDoubleBarrier(s, "work", 2).Enter(within(t)))
		})
		defer s.Close(within(t))
	}
	wg.Wait()
	c := connect(t, address)
	_, err := c.Delete(within(t), "work/members/", client.WithPrefix()) // as the end of their leases does
	require.NoError(t, err)

	b := concurrency.NewDoubleBarrier(session(t, c), "work", 2)
	short, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, b.Enter(short), context.DeadlineExceeded)
}

func TestQueue_EachItemIsDeliveredOnce(t *testing.T) {
	address, h := open(t), losing(t, 6)
	const items = 100
	var wg sync.WaitGroup
	var mu sync.Mutex
	got := map[string]int{}
	consuming, stop := context.WithCancel(within(t))
	defer stop()
	for range 3 {
		q := concurrency.NewQueue(session(t, h.connect(t, address)), "jobs")
		for range 2 {
			wg.Go(func() {
				for {
					item, err := q.Dequeue(consuming)
					if consuming.Err() != nil && err != nil {
						return
					}
					require.NoError(t, err)
					mu.Lock()
					got[item]++
					if len(got) == items {
						stop()
					}
					mu.Unlock()
				}
			})
		}
	}
	producer := concurrency.NewQueue(session(t, connect(t, address)), "jobs")
	for i := range items {
		require.NoError(t, producer.Enqueue(within(t), fmt.Sprint(i)))
	}
	wg.Wait()
	require.Len(t, got, items)
	for item, times := range got {
		require.Equal(t, 1, times, item)
	}
}

// For half a second, a rival takes each item just before the consumer does. A slow machine only lowers the count.
func TestQueue_ConsumerBacksOffWhileItLoses(t *testing.T) {
	t.Parallel()
	address, h := open(t), &hook{}
	q := concurrency.NewQueue(session(t, h.connect(t, address)), "jobs")
	rival := concurrency.NewQueue(session(t, connect(t, address)), "jobs")
	require.NoError(t, rival.Enqueue(within(t), "0"))
	lost, began := 0, time.Now()
	h.set(func(ctx context.Context, method string, _ any, send func() error) error {
		if strings.HasSuffix(method, "Txn") && time.Since(began) < 500*time.Millisecond {
			lost++
			_, err := rival.Dequeue(ctx)
			require.NoError(t, err)
			require.NoError(t, rival.Enqueue(ctx, fmt.Sprint(lost)))
		}
		return send()
	})
	item, err := q.Dequeue(within(t))
	require.NoError(t, err)
	require.Equal(t, fmt.Sprint(lost), item)
	require.Less(t, lost, 40)
}

// dequeueWithoutAnswer dequeues from a queue with two items. The member removes the first item, then
// meanwhile runs, and then the answer is lost. It returns the error of Dequeue, which must report the item.
func dequeueWithoutAnswer(t *testing.T, address string, meanwhile func(context.Context, client.LeaseID)) error {
	h := &hook{}
	s := session(t, h.connect(t, address))
	q := concurrency.NewQueue(s, "jobs")
	require.NoError(t, q.Enqueue(within(t), "first"))
	require.NoError(t, q.Enqueue(within(t), "second"))
	var lost atomic.Bool
	h.set(func(ctx context.Context, method string, _ any, send func() error) error {
		err := send()
		if !strings.HasSuffix(method, "Txn") || lost.Swap(true) {
			return err
		}
		meanwhile(ctx, s.Lease())
		return cut
	})
	item, err := q.Dequeue(within(t))
	require.ErrorContains(t, err, "may have been removed")
	require.Equal(t, "first", item)
	return err
}

// No answer arrives until the removal gives up.
func TestQueue_ReportsAnItemThatMayBeLost(t *testing.T) {
	t.Parallel()
	err := dequeueWithoutAnswer(t, open(t), func(ctx context.Context, _ client.LeaseID) { <-ctx.Done() })
	require.Equal(t, codes.Unavailable, status.Code(err))
}

// The lease ends before the next attempt.
func TestQueue_ReportsAnItemAfterItsSessionHasEnded(t *testing.T) {
	address := open(t)
	other := connect(t, address)
	err := dequeueWithoutAnswer(t, address, func(ctx context.Context, lease client.LeaseID) {
		_, err := other.Revoke(ctx, lease)
		require.NoError(t, err)
	})
	require.ErrorIs(t, err, concurrency.ErrSessionExpired)
}

func TestPriorityQueue_Order(t *testing.T) {
	q := concurrency.NewPriorityQueue(session(t, connect(t, open(t))), "jobs")
	for _, item := range []string{"5 a", "1 b", "65535 c", "5 d", "0 e", "1 f"} {
		priority, err := strconv.ParseUint(strings.Fields(item)[0], 10, 16)
		require.NoError(t, err)
		require.NoError(t, q.Enqueue(within(t), item, uint16(priority)))
	}
	for _, want := range []string{"0 e", "1 b", "1 f", "5 a", "5 d", "65535 c"} {
		item, err := q.Dequeue(within(t))
		require.NoError(t, err)
		require.Equal(t, want, item)
	}
}

// Transactions move money between accounts. The sum stays the same, even if answers are lost.
func TestSTM_TransactionsAreSerializable(t *testing.T) {
	address, h := open(t), losing(t, 9)
	const accounts, each = 4, 100
	bank := connect(t, address)
	for i := range accounts {
		_, err := bank.Put(within(t), fmt.Sprint("account/", i), fmt.Sprint(each))
		require.NoError(t, err)
	}
	balance := func(s concurrency.STM, account int) int {
		n, err := strconv.Atoi(s.Get(fmt.Sprint("account/", account)))
		require.NoError(t, err)
		return n
	}
	var wg sync.WaitGroup
	var lost atomic.Int64
	for i := range 3 {
		c := h.connect(t, address)
		wg.Go(func() {
			for j := 0; j < 15 || lost.Load() == 0 && j < 1000; j++ {
				from, to := (i+j)%accounts, (i+2*j+1)%accounts
				_, err := concurrency.NewSTM(within(t), c, func(s concurrency.STM) error {
					s.Put(fmt.Sprint("account/", from), fmt.Sprint(balance(s, from)-1))
					s.Put(fmt.Sprint("account/", to), fmt.Sprint(balance(s, to)+1)) // also if both are the same
					return nil
				})
				if status.Code(err) == codes.Unavailable {
					lost.Add(1)
					continue
				}
				require.NoError(t, err)
				_, err = concurrency.NewSTM(within(t), bank, func(s concurrency.STM) error {
					sum := 0
					for account := range accounts {
						sum += balance(s, account)
					}
					require.Equal(t, accounts*each, sum)
					return nil
				})
				require.NoError(t, err)
			}
		})
	}
	wg.Wait()
	require.Positive(t, lost.Load())

	abort := errors.New("no")
	_, err := concurrency.NewSTM(within(t), bank, func(s concurrency.STM) error {
		s.Put("x", "1")
		require.Equal(t, "1", s.Get("x"))
		s.Del("x")
		require.Empty(t, s.Get("x"))
		require.Zero(t, s.Rev("x"))
		return abort
	})
	require.ErrorIs(t, err, abort)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = concurrency.NewSTM(ended, bank, func(s concurrency.STM) error {
		s.Get("x")
		require.Fail(t, "Get has returned")
		return nil
	})
	require.ErrorIs(t, err, context.Canceled)
}

// Two sessions find the key of an old round. The one that does not delete it must not take that round for a running one.
func TestDoubleBarrier_DoesNotEnterARoundThatAnotherSessionHasClosed(t *testing.T) {
	address, h := open(t), &hook{}
	other := connect(t, address)
	_, err := other.Put(within(t), "work/ready", "")
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(within(t))
	defer cancel()
	deleted := false
	b := concurrency.NewDoubleBarrier(session(t, h.connect(t, address)), "work", 3)
	h.set(func(call context.Context, _ string, req any, send func() error) error {
		switch txn, _ := req.(*etcdserverpb.TxnRequest); {
		case deleted:
			cancel() // the barrier has looked again
		case len(txn.GetCompare()) == 2:
			_, err := other.Delete(call, "work/ready")
			require.NoError(t, err)
			deleted = true
		}
		return send()
	})
	require.ErrorIs(t, b.Enter(ctx), context.Canceled)
	h.set(nil)
}
