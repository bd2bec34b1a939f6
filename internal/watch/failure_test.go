package watch

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/store"
)

// The goroutine of the failed slice may still use the memory of that slice, so no other one may serve the stream.
func TestCatchUp_EndsTheStreamAfterAFailedRead(t *testing.T) {
	r := newRig(t)
	for range 10 {
		r.put("key", strings.Repeat("v", 20_000)) // larger than the cache
	}
	r.commit()
	r.settle()
	require.NoError(t, r.store.Close())
	r.store = r.open("other") // for the cleanup; the view keeps the closed store
	client := &sink{t: t, budget: 1 << 20}
	s := r.hub.Open(client, 1<<20)
	s.Create(Request{Key: []byte("key"), Start: 2})
	r.settle()
	require.ErrorIs(t, client.ended, store.ErrDead)

	s.Create(Request{Key: []byte("key"), Start: 2})
	require.False(t, r.hub.Next())
	s.Close()
	require.Zero(t, r.hub.Stats().Watchers)
}
