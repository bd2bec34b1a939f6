package client

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/mvccpb"
	"etcd.alt/test/bubble"
)

// overflow delivers responses of 100 KB to a watch until the client cancels it at the member. It returns their number.
func overflow(w *watcher) (n int) {
	w.c.watches.mu.Lock()
	defer w.c.watches.mu.Unlock()
	res := WatchResponse{Events: []*Event{{Kv: &mvccpb.KeyValue{Value: make([]byte, 100_000)}}}}
	for w.open = true; w.open && n < 1000; n++ {
		w.deliverLocked(res)
	}
	return n
}

func TestWatcher_ResumedWatchesShareALimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := connectTo(t, Config{Endpoints: []string{nowhere()}})
		start := func(ctx context.Context) *watcher {
			w := &watcher{c: c, ctx: ctx, out: make(chan WatchResponse, 1), forget: func() bool { return true }}
			c.watches.mu.Lock()
			defer c.watches.mu.Unlock()
			require.True(t, c.watches.addLocked(w))
			return w
		}
		read := func(w *watcher, n int) {
			for range n {
				<-w.out
			}
			synctest.Wait()
		}
		const own, withBorrowed = 4, 339 // responses, with the one in the channel
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		a, b := start(ctx), start(t.Context())
		for _, w := range []*watcher{a, b} {
			require.Equal(t, own, overflow(w), "a watch that was never read borrows nothing")
			read(w, own)
		}

		require.Equal(t, withBorrowed, overflow(a))
		require.Equal(t, own, overflow(b), "the other watch has borrowed everything")
		read(a, withBorrowed)
		read(b, own)
		require.Equal(t, withBorrowed, overflow(a), "reading returns the bytes")
		cancel()
		synctest.Wait()
		require.Equal(t, withBorrowed, overflow(b), "the end of a watch returns the bytes")
	})
}
