package server

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A member applies client URLs that it had proposed before a crash, with other flags. It publishes the present ones again.
func TestAnnounce_CorrectsALateEntry(t *testing.T) {
	t.Parallel()
	c := authConfig(t)
	m := startWith(t, c, defaultEnvironment())
	defer m.Close()
	require.NoError(t, m.service.Announce(t.Context(), c.Name, []string{"http://127.0.0.1:1"}))
	require.Eventually(t, func() bool {
		return slices.Equal(m.state.View().Members.Members[0].ClientURLs, urlStrings(c.AdvertiseClientURLs))
	}, time.Minute, 10*time.Millisecond)
}
