package endpoints

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWatcher_DeliversOnlyDeletionsOfEndpointsThatTheReaderHas(t *testing.T) {
	w := &watcher{known: map[string]bool{"old": true}, latest: map[string]*Update{}, unseen: map[string]bool{}}
	for range 2 {
		for _, key := range []string{"old", "new"} {
			w.note(&Update{Op: Add, Key: key})
			w.note(&Update{Op: Add, Key: key})
			w.note(&Update{Op: Delete, Key: key})
		}
	}
	require.Equal(t, map[string]*Update{"old": {Op: Delete, Key: "old"}}, w.latest)
	for _, u := range w.pending {
		require.NotEqual(t, "new", u.Key)
	}
	require.Empty(t, w.known)
	require.Empty(t, w.unseen)
}
