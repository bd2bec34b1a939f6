package segment

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// wasted returns a log on the real file system with one file of three steps that waits for its deletion.
func wasted(t *testing.T) (l *Log, path string, content []byte) {
	l = New(Options{FS: vfs.Default, Dir: t.TempDir()})
	path, content = l.path(segmentName(1)), bytes.Repeat([]byte("abc"), shrinkBytes)
	require.NoError(t, os.WriteFile(path, content, 0o600))
	l.waste.add(path)
	return l, path, content
}

func TestClean_FreesSpaceInSteps(t *testing.T) {
	l, path, _ := wasted(t)
	steps := 0
	require.NoError(t, l.clean(func() {
		require.NoFileExists(t, path)
		steps++
	}))
	require.Equal(t, 2, steps, "the last step is the close")
}

func TestClean_LeavesALinkWhole(t *testing.T) {
	l, path, content := wasted(t)
	link := filepath.Join(t.TempDir(), "link")
	require.NoError(t, os.Link(path, link))
	require.NoError(t, l.clean(func() {}))
	require.NoFileExists(t, path)
	got, err := os.ReadFile(link)
	require.NoError(t, err)
	require.True(t, bytes.Equal(content, got), "the link has %d bytes", len(got))
}

func TestClean_LeavesAnOpenFileWhole(t *testing.T) {
	l, path, content := wasted(t)
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	require.NoError(t, l.clean(func() {}))
	require.NoFileExists(t, path)
	got, err := io.ReadAll(f)
	require.NoError(t, err)
	require.True(t, bytes.Equal(content, got), "the reader got %d bytes", len(got))
}
