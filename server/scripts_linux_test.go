package server

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
)

// Deployment scripts look for member/snap/db, and expect nothing beside member.
func TestDataDirectory_IsAsScriptsExpect(t *testing.T) {
	c := testConfig(t)
	c.SnapDBPlaceholder = true
	m, err := Start(t.Context(), c, zap.NewNop())
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		info, err := os.Stat(filepath.Join(c.DataDir, "member", "reserve"))
		return err == nil && info.Mode() == 0o600
	}, time.Minute, 10*time.Millisecond)
	require.NoError(t, m.Close())

	require.FileExists(t, filepath.Join(c.DataDir, "member", "snap", "db"))
	entries, err := os.ReadDir(c.DataDir)
	require.NoError(t, err)
	require.Len(t, entries, 1)

	// Without the pointer, the placeholder must not pass for data of upstream.
	require.NoError(t, os.Remove(filepath.Join(c.DataDir, "member", "current")))
	_, err = Start(t.Context(), c, zap.NewNop())
	require.ErrorContains(t, err, "the data is incomplete")
}
