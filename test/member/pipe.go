package member

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// FullPipe returns a pipe that blocks each write, as the output for a process. It is closed when the test ends.
func FullPipe(t testing.TB) *os.File {
	t.Helper()
	unread, full, err := os.Pipe()
	require.NoError(t, err)
	t.Cleanup(func() {
		full.Close()
		unread.Close()
	})
	require.NoError(t, full.SetWriteDeadline(time.Now().Add(time.Second)))
	_, err = full.Write(make([]byte, 2<<20))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	return full
}
