//go:build unix

package segment

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// openUpTo opens the log in dir, which needs the revisions from 1 to last.
func openUpTo(t *testing.T, dir string, last int64) *Log {
	l := New(Options{FS: vfs.Default, Dir: dir, Bytes: 64 << 10})
	require.NoError(t, l.Open(func(before int64) (Revision, bool, error) {
		newest := min(last, before-1)
		return Revision{Main: newest}, newest > 0, nil
	}))
	return l
}

func TestOpen_ChangesNoFileOfAnotherLog(t *testing.T) {
	for name, c := range map[string]struct {
		sealed, staysShared bool
		needed              int64
	}{
		"open segment":   {needed: 2},
		"another footer": {sealed: true, needed: 1},
		"same footer":    {sealed: true, needed: 2, staysShared: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir, linked := t.TempDir(), t.TempDir()
			l := openUpTo(t, dir, 0)
			l.Append([]Record{{Revision: Revision{Main: 1}, Value: []byte("a")}, {Revision: Revision{Main: 2}, Value: []byte("b")}})
			require.NoError(t, l.Flush())
			require.NoError(t, l.Close(c.sealed))
			paths, err := filepath.Glob(filepath.Join(dir, "*"+Suffix))
			require.NoError(t, err)
			link := filepath.Join(linked, filepath.Base(paths[0]))
			require.NoError(t, os.Link(paths[0], link))
			require.NoError(t, os.WriteFile(link+unfinishedSuffix, []byte("left by a crash"), 0o600))
			before, err := os.ReadFile(link)
			require.NoError(t, err)

			l = openUpTo(t, linked, c.needed)
			r := l.NewReader()
			one, err := r.Read(Revision{Main: 1})
			require.NoError(t, err)
			require.Equal(t, "a", string(one.Value))
			require.NoError(t, r.Close())
			require.NoError(t, l.Close(true))
			require.NoError(t, Verify(vfs.Default, link, nil))

			after, err := os.ReadFile(paths[0])
			require.NoError(t, err)
			require.Equal(t, before, after)
			a, errA := os.Stat(paths[0])
			b, errB := os.Stat(link)
			require.NoError(t, errors.Join(errA, errB))
			require.Equal(t, c.staysShared, os.SameFile(a, b))
		})
	}
}
