package recipe

import (
	"context"
	"math/rand/v2"
	"time"
)

// longestBackoff limits a pause of BackOff.
const longestBackoff = 500 * time.Millisecond

// BackOff pauses a call that repeatedly loses a compare-and-swap. The pause is random, grows with the time that the call has
// competed, and ends with ctx. Without pauses, each success would cost a failed transaction for every competitor.
func BackOff(ctx context.Context, competed time.Duration) {
	select {
	case <-time.After(rand.N(1 + min(2*competed, longestBackoff))):
	case <-ctx.Done():
	}
}
