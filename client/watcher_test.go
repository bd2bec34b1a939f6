package client

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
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
	synctest.Test(t, func(t *testing.T) {
		c := connectTo(t, Config{Endpoints: []string{nowhere()}})
		start := func(ctx context.Context) *watcher {
			w := &watcher{c: c, ctx: ctx, out: make(chan WatchResponse, 1), forget: func() bool { return true }}
			c.watches.mu.Lock()
			defer c.watches.mu.Unlock()
			c.watches.streamForLocked(w).addLocked(w)
			return w
		}
		read := func(w *watcher, n int) {
			for range n {
				<-w.out
			}
			synctest.Wait()
		}
		const own, withBorrowed, besideOther = 4, 170, 87 // responses, with the one in the channel
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		a, b := start(ctx), start(t.Context())
		for _, w := range []*watcher{a, b} {
			require.Equal(t, own, overflow(w), "a watch that was never read borrows nothing")
			read(w, own)
		}

		require.Equal(t, withBorrowed, overflow(a))
		require.Equal(t, besideOther, overflow(b), "the other watch has borrowed a half")
		read(a, withBorrowed)
		read(b, besideOther)
		require.Equal(t, withBorrowed, overflow(a), "reading returns the bytes")
		cancel()
		synctest.Wait()
		require.Equal(t, withBorrowed, overflow(b), "the end of a watch returns the bytes")
	})
}

// lateContext delays the functions of context.AfterFunc until release is closed, as a busy scheduler may.
type lateContext struct {
	context.Context
	release chan struct{}
}

// Value hides the parent, so that package context calls the method AfterFunc.
func (lateContext) Value(any) any { return nil }

func (c lateContext) AfterFunc(do func()) func() bool {
	return context.AfterFunc(c.Context, func() { <-c.release; do() })
}

// heldStream holds back the response with one revision until release is closed.
type heldStream struct {
	grpc.ClientStream
	revision int64
	release  chan struct{}
}

func (s heldStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if m.(*etcdserverpb.WatchResponse).Header.GetRevision() == s.revision {
		<-s.release
	}
	return err
}

// The end of a watch discards its queue. A reader that stores the last revision must not get a later event.
func TestWatcher_LeavesNoGapAtItsEnd(t *testing.T) {
	for _, end := range []string{"cancel", "Close"} {
		t.Run(end, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := startNear(t, func(c *received) error {
					c.create()
					c.send(&etcdserverpb.WatchResponse{Header: header(10), Created: true})
					for revision := int64(11); revision <= 14; revision++ {
						c.send(&etcdserverpb.WatchResponse{Header: header(revision), Events: []*Event{putAt("k", revision)}})
					}
					<-c.ctx.Done()
					return c.ctx.Err()
				})
				last, ending := make(chan struct{}), make(chan struct{})
				c := connectTo(t, Config{Endpoints: []string{f.address}, DialOptions: []grpc.DialOption{grpc.WithStreamInterceptor(
					func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
						stream, err := next(ctx, desc, conn, method, options...)
						return heldStream{stream, 14, last}, err
					})}})
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				w := c.Watch(lateContext{ctx, ending}, "k")
				synctest.Wait()
				var routines sync.WaitGroup
				if end == "cancel" {
					cancel()
				} else {
					routines.Go(func() { c.Close() })
				}
				synctest.Wait()
				var revisions []int64
				routines.Go(func() {
					for res := range w {
						for _, e := range res.Events {
							revisions = append(revisions, e.Kv.ModRevision)
						}
					}
				})
				synctest.Wait()
				close(last)
				synctest.Wait()
				close(ending)
				routines.Wait()
				require.Equal(t, []int64{11}, revisions)
			})
		})
	}
}
