package utl

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// The path "absent/.." cannot be listed until a command has made the directory "absent".
func TestCommands_KeepFilesBehindAnAbsentDirectory(t *testing.T) {
	damaged, member := snapshot(t), filepath.Join(t.TempDir(), "data")
	whole, err := os.ReadFile(damaged)
	require.NoError(t, err)
	whole[len(whole)-1]++
	require.NoError(t, os.WriteFile(damaged, whole, 0o600))
	stopped(t, member, "")
	for name, command := range map[string][]string{
		"data-dir":     {"snapshot", "restore", damaged, "--data-dir"},
		"wal-dir":      {"snapshot", "restore", damaged, "--data-dir", t.TempDir(), "--wal-dir"},
		"upstream-wal": {"dump-log", member, "--upstream-wal"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			kept := filepath.Join(dir, "kept")
			require.NoError(t, os.WriteFile(kept, nil, 0o600))
			status := Main(append(command, dir+"/absent/.."), io.Discard, io.Discard)
			require.FileExists(t, kept)
			require.Equal(t, exitError, status)
		})
	}
}
