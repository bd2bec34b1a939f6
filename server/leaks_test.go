package server

import (
	"regexp"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// expectedLeak matches the goroutines that may stay blocked. A store that has failed is abandoned with the goroutines of its
// engine, and lumberjack cannot stop the goroutine that deletes old logs.
var expectedLeak = regexp.MustCompile(`cockroachdb/pebble|internal/store\.\(\*scheduler\)|lumberjack|_test\.go:`)

// leakedGoroutines returns the stacks of the goroutines that are blocked for ever.
func leakedGoroutines() []string {
	var profile strings.Builder
	if err := pprof.Lookup("goroutineleak").WriteTo(&profile, 1); err != nil {
		return []string{err.Error()}
	}
	_, stacks, _ := strings.Cut(profile.String(), "\n") // after the total
	return slices.DeleteFunc(strings.Split(stacks, "\n\n"), func(stack string) bool { return strings.TrimSpace(stack) == "" })
}

// unexpectedLeaks is like leakedGoroutines, without the goroutines of expectedLeak.
func unexpectedLeaks() []string {
	return slices.DeleteFunc(leakedGoroutines(), expectedLeak.MatchString)
}

func TestLeakedGoroutines_FindsABlockedGoroutine(t *testing.T) {
	go func() { <-make(chan struct{}) }()
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(leakedGoroutines(), func(stack string) bool { return strings.Contains(stack, t.Name()) })
	}, time.Minute, 10*time.Millisecond)
}
