package segment

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// The leftovers of a crash are waste, too, but no reader has used them.
func TestOpen_LeftoversDoNotCountAsReleased(t *testing.T) {
	fs := vfs.NewMem()
	require.NoError(t, fs.MkdirAll("log", 0o700))
	f, err := fs.Create("log/1"+Suffix+unfinishedSuffix, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	l := New(Options{FS: fs, Dir: "log"})
	require.NoError(t, l.Open(func(int64) (Revision, bool, error) { return Revision{}, false, nil }))
	defer l.Close(false)
	require.Zero(t, l.waste.inUse.Load())
}
