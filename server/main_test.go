package server

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
)

// sideBySide is how many tests run at once. Most of their time they wait for members.
const sideBySide = 12

func TestMain(m *testing.M) {
	flag.Parse()
	set := false
	flag.Visit(func(f *flag.Flag) { set = set || f.Name == "test.parallel" })
	if !set {
		if err := flag.Set("test.parallel", strconv.Itoa(sideBySide)); err != nil {
			panic(err)
		}
	}
	code := m.Run()
	if leaks := unexpectedLeaks(); code == 0 && len(leaks) > 0 {
		fmt.Fprintf(os.Stderr, "FAIL: members have left blocked goroutines:\n%s\n", strings.Join(leaks, "\n\n"))
		code = 1
	}
	os.Exit(code)
}

// unclosableFS has locks that return an error if they are released after ctx has ended.
type unclosableFS struct {
	vfs.FS
	ctx context.Context
}

func (fs unclosableFS) Lock(name string) (io.Closer, error) {
	lock, err := fs.FS.Lock(name)
	return unclosableLock{lock, fs.ctx}, err
}

type unclosableLock struct {
	io.Closer
	ctx context.Context
}

func (l unclosableLock) Close() error {
	if err := l.Closer.Close(); err != nil || l.ctx.Err() == nil {
		return err
	}
	return io.ErrShortWrite
}

// The signal comes when the data is open. The member has no quorum.
func TestStartFailure_SignalDoesNotHideAFailedClose(t *testing.T) {
	t.Parallel()
	stopped := func(closeFails bool) error {
		ctx, signal := context.WithCancel(t.Context())
		defer signal()
		c, env := clusterOf(t, 2)[0], defaultEnvironment()
		if closeFails {
			env.fs = unclosableFS{env.fs, ctx}
		}
		env.sending = func(send func([]*raftpb.Message)) func([]*raftpb.Message) { signal(); return send }
		_, err := startIn(ctx, env, c, zap.NewNop())
		require.ErrorIs(t, err, context.Canceled)
		return startFailure(ctx, err, zap.NewNop())
	}
	require.NoError(t, stopped(false))
	require.ErrorContains(t, stopped(true), io.ErrShortWrite.Error())
}
