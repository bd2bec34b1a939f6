package signals

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWriter_GivesUpOnceAfterTheStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		unread, pipe := io.Pipe()
		defer unread.Close()
		time.AfterFunc(time.Hour, stop)
		began := time.Now()
		blocked := &Writer{To: pipe, Stopping: ctx.Done(), Grace: time.Second}
		for range 3 {
			_, err := fmt.Fprint(blocked, "a")
			require.ErrorIs(t, err, ErrBlocked)
		}
		require.Equal(t, time.Hour+time.Second, time.Since(began))

		var last strings.Builder
		_, err := fmt.Fprint(&Writer{To: &last, Stopping: ctx.Done(), Grace: time.Second}, "Error")
		require.NoError(t, err)
		require.Equal(t, "Error", last.String())
	})
}
