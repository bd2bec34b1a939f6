package processors

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestActivity_LastsForAMoment(t *testing.T) {
	var a Activity
	now := time.Now()
	require.False(t, a.Recent(now))
	a.Note()
	require.True(t, a.Recent(now))
	require.True(t, a.Recent(now.Add(recently/2)), "other callers see it, too")
	require.False(t, a.Recent(now.Add(recently)))
}
