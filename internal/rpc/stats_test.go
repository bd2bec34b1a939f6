package rpc

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The streams of 5,000 watchers that end after 30 days last longer in total than a Duration can express.
func TestLatency_SumDoesNotOverflow(t *testing.T) {
	const streams, month = 5000, 30 * 24 * time.Hour
	m := &method{}
	one, all := newCounters(1), newCounters(1)
	for range streams {
		one.of(m).Took.observe(month)
	}
	all.add(one)
	all.add(one)
	require.Equal(t, 2*streams*month.Seconds(), all.of(m).Took.Sum)
}
