package utl

import (
	"crypto/sha256"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSnapshotChecks_CompareTheSHA256(t *testing.T) {
	for _, command := range [][]string{{"snapshot", "status"}, {"hashkv"}} {
		file := snapshot(t)
		command = append(command, file)
		whole, _ := run(t, 0, command...)

		content, err := os.ReadFile(file)
		require.NoError(t, err)
		content[len(content)-1] ^= 1
		require.NoError(t, os.WriteFile(file, content, 0o600))
		out, errs := run(t, exitError, command...)
		require.Equal(t, whole, out)
		require.Contains(t, errs, file+" is damaged")

		for _, size := range []int{len(content) + 1, len(content) - 1} {
			require.NoError(t, os.Truncate(file, int64(size)))
			_, errs = run(t, exitError, command...)
			require.Contains(t, errs, file+" is damaged")
		}

		require.NoError(t, os.Truncate(file, int64(len(content)-sha256.Size))) // like a copy from a data directory
		out, _ = run(t, 0, command...)
		require.Equal(t, whole, out)
	}
}
