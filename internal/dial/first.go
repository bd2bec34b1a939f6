package dial

import (
	"cmp"
	"context"
	"net"
	"sync"
	"time"
)

// attempt is the result of one call of connect.
type attempt struct {
	index int
	conn  net.Conn
	err   error
}

// First calls connect with the indexes from 0 to n-1, and returns the first connection with its index. n must be positive.
// Each call begins when an earlier one has failed, or after delay. First cancels the other calls, waits for them, and closes
// their connections. If all calls fail, it returns the error for index 0.
func First(ctx context.Context, n int, delay time.Duration, connect func(ctx context.Context, index int) (net.Conn, error)) (net.Conn, int, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var attempts sync.WaitGroup
	defer attempts.Wait()
	results := make(chan attempt)
	var winner attempt
	errs := make([]error, n)
	for begun, running := 0, 0; ; {
		var next <-chan time.Time
		if index := begun; winner.conn == nil && index < n {
			attempts.Go(func() {
				conn, err := connect(ctx, index)
				results <- attempt{index, conn, err}
			})
			begun, running, next = begun+1, running+1, time.After(delay)
		}
		if running == 0 {
			break
		}
		select {
		case <-next:
		case a := <-results:
			running--
			switch {
			case a.err != nil:
				errs[a.index] = a.err
			case winner.conn != nil:
				_ = a.conn.Close() // it was never used
			default:
				winner = a
				cancel()
			}
		}
	}
	if winner.conn == nil {
		return nil, 0, cmp.Or(errs...)
	}
	return winner.conn, winner.index, nil
}
