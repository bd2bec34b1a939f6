package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPlaceholder_IsWrittenOnRequestAndStays(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	file := filepath.Join(dir, "member", "snap", "db")
	with := onDisk(dir)
	with.Placeholder = true

	openAndClose(t, onDisk(dir))
	require.NoFileExists(t, file, "a script that copies the file as a backup must fail")
	for _, o := range []Options{with, with, onDisk(dir)} {
		require.Empty(t, openAndClose(t, o))
		require.FileExists(t, file)
	}

	// A script has put a database there, to restore it.
	database := make([]byte, len(placeholder))
	require.NoError(t, os.WriteFile(file, database, 0o600))
	require.Len(t, openAndClose(t, with), 1)
	kept, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, database, kept)
}
