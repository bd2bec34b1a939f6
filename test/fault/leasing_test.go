package fault

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"etcd.alt/client"
	"etcd.alt/test/fault/history"
	"etcd.alt/test/fault/outside"
)

// TestLeasing_IsLinearizable has clients with caches read and write the same keys, while their requests and answers are delayed
// and lost. With CLIENT_MINUTES, members are also killed and cut off for that long.
func TestLeasing_IsLinearizable(t *testing.T) {
	c := start(t, settingsOfRuns)
	r := newRun(c, seed(t))
	r.record = &record{c: c, began: r.began, prefix: "cached/"}
	first := c.put("first")

	link := &lossyLink{}
	defer link.late.Wait()
	all := &caches{record: r.record}
	for i := range all.clients {
		cached, release := connect(t, c.anywhere.Endpoints(), quickly, link.install).Leasing("leases/")
		defer release()
		all.clients[i] = own{cached}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	for range 24 {
		rng := rand.New(rand.NewPCG(r.rng.Uint64(), 0))
		work.Go(func() {
			for ctx.Err() == nil {
				all.round(ctx, rng)
			}
		})
	}
	r.storm(time.Now().Add(clientTime(t)))
	c.heal()
	c.awaitServing(patience)
	before := all.hits.Load()
	r.await("the caches answer reads", func() bool { return all.hits.Load() > before+2000 })
	cancel()
	work.Wait()

	changes, last := map[int64]history.Change{}, first
	for _, e := range c.since(first) {
		if last = e.Revision; strings.HasPrefix(e.Change.Key, r.record.prefix) {
			e.Change.Value, _, _ = strings.Cut(e.Change.Value, " ") // see padding
			changes[last] = e.Change
		}
	}
	require.NoError(t, history.JudgeCached(r.record.mu.ops, changes, last))
	t.Logf("%d operations, %d changes, %d reads from caches; faults: %v", len(r.record.mu.ops), len(changes), all.hits.Load(), r.brought)
}

// caches are clients of Leasing with one prefix.
type caches struct {
	record  *record
	clients [2]own
	hits    atomic.Int64 // reads that have needed no request
}

// round has several callers work on a new key, because a contested key stays uncached for seconds. Most calls use the same client.
func (c *caches) round(ctx context.Context, rng *rand.Rand) {
	key, owner := fmt.Sprintf("%s%x", c.record.prefix, rng.Uint64()), rng.IntN(len(c.clients))
	var callers sync.WaitGroup
	defer callers.Wait()
	c.record.do(c.clients[owner], &history.Op{Client: owner, Kind: history.Put, Key: key, Value: c.record.value()}, withinCall)
	if rng.IntN(2) == 0 { // otherwise the first read overlaps with writes
		c.record.do(c.clients[owner], &history.Op{Client: owner, Kind: history.Get, Key: key}, withinCall)
	}
	for range 3 {
		rng := rand.New(rand.NewPCG(rng.Uint64(), 0))
		callers.Go(func() {
			var seen int64
			for n := 0; n < 12 && ctx.Err() == nil; n++ {
				o := c.draw(rng, key, owner, seen)
				if c.record.do(countingHits{c.clients[o.Client], &c.hits}, o, withinCall) && len(o.Found) > 0 {
					seen = o.Found[0].Mod
				}
				outside.Pause(ctx, time.Duration(rng.IntN(4000))*time.Microsecond)
			}
		})
	}
}

// draw returns a random operation. seen is the last mod revision that the caller has read.
func (c *caches) draw(rng *rand.Rand, key string, owner int, seen int64) *history.Op {
	o := &history.Op{Client: owner, Kind: history.Get, Key: key}
	if rng.IntN(4) == 0 {
		o.Client = rng.IntN(len(c.clients))
	}
	switch n := rng.IntN(100); {
	case n < 15:
		o.Kind, o.Value = history.Put, c.record.value()
	case n < 19:
		o.Kind, o.Value, o.Expected = history.Swap, c.record.value(), seen
	case n < 20:
		o.Kind = history.Delete
	}
	return o
}

// sentKey is the context key of an *atomic.Bool, which lossyLink sets for each request.
type sentKey struct{}

// countingHits is a client that counts the operations without a request.
type countingHits struct {
	own
	hits *atomic.Int64
}

// ask implements asker.
func (c countingHits) ask(ctx context.Context, o *history.Op) error {
	var sent atomic.Bool
	err := c.own.ask(context.WithValue(ctx, sentKey{}, &sent), o)
	if err == nil && !sent.Load() {
		c.hits.Add(1)
	}
	return err
}

// lossyLink delays unary requests and their answers. It fails some calls at once, and sends their requests later.
type lossyLink struct{ late sync.WaitGroup }

func (l *lossyLink) install(config *client.Config) {
	config.DialOptions = append(config.DialOptions, grpc.WithUnaryInterceptor(l.intercept))
}

func (l *lossyLink) intercept(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, send grpc.UnaryInvoker, options ...grpc.CallOption) error {
	delay := func(ctx context.Context) {
		switch n := rand.IntN(20); {
		case n == 0: // long enough for another client to take a key away
			outside.Pause(ctx, 100*time.Millisecond)
		case n < 10:
			outside.Pause(ctx, rand.N(15*time.Millisecond))
		}
	}
	if sent, ok := ctx.Value(sentKey{}).(*atomic.Bool); ok {
		sent.Store(true)
		if rand.IntN(25) == 0 {
			req, res := proto.Clone(req.(proto.Message)), proto.Clone(res.(proto.Message))
			l.late.Go(func() {
				ctx, cancel := context.WithTimeout(context.Background(), withinCall)
				defer cancel()
				delay(ctx)
				_ = send(ctx, method, req, res, conn) // the history shows the outcome
			})
			return status.Error(codes.Unknown, "the answer is lost")
		}
	}
	delay(ctx)
	defer delay(ctx)
	return send(ctx, method, req, res, conn, options...)
}
