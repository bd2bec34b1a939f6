package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"etcd.alt/api/errs"
	"etcd.alt/client"
)

// workload describes the writes of a check.
type workload struct {
	clients int
	rate    int // puts per second; 0 for no limit
	puts    int // 0 for as many as possible within lasts
	lasts   time.Duration
	keySize int
	// patience is the timeout of a put. A client stops after its first timeout, or a refused login.
	patience time.Duration
	bar      *progress // counts the puts
}

// measured is the result of a load.
type measured struct {
	puts, errors            int64
	first                   error // of the failed puts
	took                    time.Duration
	slowest, deviation, sum float64 // in seconds
}

// reportErrors prints the number of failed puts, and the first error.
func (t *tool) reportErrors(m measured) {
	fmt.Fprintf(t.stdout, "%d of %d requests failed\n", m.errors, m.errors+m.puts)
	t.log.Warn("the first request that failed", zap.Error(m.first))
}

// run writes with many clients at once. It returns an error only if ctx ends; failed puts are
// counted.
func (w workload) run(ctx context.Context, c *client.Client, prefix string) (measured, error) {
	var (
		next      atomic.Int64
		mu        sync.Mutex
		m         measured
		squares   float64
		value     = strings.Repeat("\x00", checkValueSize)
		began     = time.Now()
		writing   sync.WaitGroup
		unlimited = w.rate == 0
	)
	for range w.clients {
		writing.Go(func() {
			for ctx.Err() == nil {
				n := next.Add(1) - 1
				if w.puts > 0 && n >= int64(w.puts) {
					return
				}
				if !unlimited {
					due := began.Add(time.Duration(n) * time.Second / time.Duration(w.rate))
					if due.Sub(began) >= w.lasts || !sleepUntil(ctx, due) {
						return
					}
				}
				asked := time.Now()
				if w.lasts > 0 && asked.Sub(began) >= w.lasts {
					return
				}
				limited, cancel := context.WithTimeout(ctx, w.patience)
				_, err := c.Put(limited, prefix+randomKey(w.keySize), value)
				cancel()
				took := time.Since(asked).Seconds()
				w.bar.add(1)
				mu.Lock()
				if err != nil {
					m.errors, m.first = m.errors+1, cmp.Or(m.first, err)
				} else {
					m.puts++
					m.sum += took
					squares += took * took
					m.slowest = max(m.slowest, took)
				}
				mu.Unlock()
				if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errs.AuthFailed) {
					return
				}
			}
		})
	}
	writing.Wait()
	w.bar.end()
	m.took = time.Since(began)
	if m.puts > 0 {
		mean := m.sum / float64(m.puts)
		m.deviation = math.Sqrt(max(squares/float64(m.puts)-mean*mean, 0))
	}
	return m, ctx.Err()
}

// sleepUntil sleeps until a time. It returns false if ctx ends before.
func sleepUntil(ctx context.Context, at time.Time) bool {
	wait := time.NewTimer(time.Until(at))
	defer wait.Stop()
	select {
	case <-wait.C:
		return true
	case <-ctx.Done():
		return false
	}
}

func randomKey(size int) string {
	var b strings.Builder
	for b.Len() < size {
		fmt.Fprintf(&b, "%016x", rand.Uint64())
	}
	return b.String()[:size]
}
