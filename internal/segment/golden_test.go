package segment

import (
	"encoding/hex"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// The bytes of a segment do not change: data of released versions has them.
func TestGoldenSegment(t *testing.T) {
	fs := disk.New()
	require.NoError(t, fs.MkdirAll("log", 0o700))
	l := New(Options{FS: fs, Dir: "log"})
	l.Append([]Record{
		{Revision: Revision{Main: 2}, Value: []byte("first")},
		{Revision: Revision{Main: 2, Sub: 1}, Tombstone: true, Value: []byte("gone")},
		{Revision: Revision{Main: 9}, Value: []byte("last")},
	})
	require.NoError(t, l.Flush())
	require.NoError(t, l.Close(true))
	b, err := fs.ReadFile("log/0000000000000001.seg")
	require.NoError(t, err)
	want, err := os.ReadFile("testdata/segment.txt")
	require.NoError(t, err)
	require.Equal(t, string(want), hex.Dump(b))
}
