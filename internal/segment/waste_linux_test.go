package segment

import (
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/unlink"
)

func TestClean_FreesSpaceInSteps(t *testing.T) {
	l := New(Options{FS: vfs.Default, Dir: t.TempDir()})
	path := l.path(segmentName(1))
	require.NoError(t, os.WriteFile(path, make([]byte, 3*unlink.StepBytes), 0o600))
	l.waste.add(path)
	steps := 0
	require.NoError(t, l.clean(func() { steps++ }))
	require.Equal(t, 2, steps, "the last step is the close")
	require.NoFileExists(t, path)
}
