package password

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestActivity_LastsForAMoment(t *testing.T) {
	var a activity
	now := time.Now()
	require.False(t, a.recent(now))
	a.note()
	require.True(t, a.recent(now))
	require.True(t, a.recent(now.Add(recently/2)), "other hashes see it, too")
	require.False(t, a.recent(now.Add(recently)))
}
