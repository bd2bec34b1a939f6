package server

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"etcd.alt/internal/state"
)

// interrupting cancels a start when the log is opened.
type interrupting struct {
	vfs.FS
	cancel func()
}

func (f interrupting) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	if f.PathBase(f.PathDir(name)) == "wal" {
		f.cancel()
	}
	return f.FS.OpenReadWrite(name, c, o...)
}

func TestStart_CancelledBeforeTheIndexReportsAFailedClose(t *testing.T) {
	c := testConfig(t)
	require.NoError(t, start(t, c).Close())
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	env := defaultEnvironment()
	env.fs = interrupting{unclosableFS{env.fs, ctx}, func() { cancel(errors.New("terminated")) }}
	_, err := startIn(ctx, env, c, zap.NewNop())

	var unclean *uncleanStart
	require.ErrorAs(t, startFailure(ctx, err, zap.NewNop()), &unclean)
	require.ErrorIs(t, unclean.CloseError(), io.ErrShortWrite)
	require.ErrorAs(t, unclean.CloseError(), new(*state.CloseError), "the start has read the index")
	start(t, c)
}
