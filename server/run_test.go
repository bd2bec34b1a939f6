package server

import (
	"context"
	"io"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"weak"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/segment"
	"etcd.alt/internal/state"
)

func TestWithRestarts_ForcesANewClusterOnlyOnce(t *testing.T) {
	var forced []bool
	require.NoError(t, withRestarts(t.Context(), &Config{ForceNewCluster: true}, func(c *Config) (bool, error) {
		forced = append(forced, c.ForceNewCluster)
		return len(forced) < 3, nil
	}))
	require.Equal(t, []bool{true, false, false}, forced)
}

func TestWithRestarts_EndsAfterASignalOrAFailedClose(t *testing.T) {
	ctx, signal := context.WithCancel(t.Context())
	calls := 0
	require.Equal(t, io.ErrShortWrite, withRestarts(ctx, &Config{}, func(*Config) (bool, error) { calls++; return calls < 5, io.ErrShortWrite }))
	require.NoError(t, withRestarts(ctx, &Config{}, func(*Config) (bool, error) { calls++; signal(); return calls < 5, nil }))
	require.Equal(t, 2, calls)
}

// The follower misses more bytes than the log keeps: first while it serves, then while it is stopped.
func TestSnapshot_NeedsARestartIfTwoStatesDoNotFit(t *testing.T) {
	t.Parallel()
	configs, lag, env := steadyClusterOf(t, 3), &cut{}, defaultEnvironment()
	env.sending, env.fitsInMemory = lag.around, func(int64) bool { return false }
	env.shortOfMemory = func() (int64, bool) { return 1, true } // the log keeps only 16 MiB
	members := startAllWith(t, configs, environments(3, env))
	leader := leaderOf(t, members)
	follower, conn := (leader+1)%3, dial(t, members[leader])
	write := func(puts int) (revision int64) {
		for range puts {
			require.Eventually(t, func() bool { // a request may time out on a busy machine
				res, err := call[pb.PutResponse](t, conn, "KV/Put", &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<20)})
				revision = res.GetHeader().GetRevision()
				return err == nil
			}, time.Minute, time.Millisecond)
		}
		return revision
	}
	requireAt := func(m *Member, revision int64) {
		res, err := call[pb.RangeResponse](t, dial(t, m), "KV/Range", &pb.RangeRequest{Key: []byte("k"), CountOnly: true})
		require.NoError(t, err)
		require.GreaterOrEqual(t, res.Header.Revision, revision)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()

	m := members[follower]
	requireAt(m, write(1))
	lag.to.Store(m.state.Data.Identity.MemberID)
	revision := write(30)
	lag.to.Store(0)
	restart, err := m.awaitEnd(ctx)
	require.NoError(t, err)
	require.True(t, restart)
	old := weak.Make(m.state.View().Keys)
	members[follower] = members[leader] // for the cleanup
	m = start(t, configs[follower])
	requireAt(m, revision)
	require.Eventually(t, func() bool { runtime.GC(); return old.Value() == nil }, 5*time.Second, 100*time.Millisecond, "the old index stays in memory")

	require.NoError(t, m.Close())
	revision = write(30)
	m, err = startIn(ctx, env, configs[follower], zap.NewNop())
	if err == nil { // the member may serve before the snapshot arrives
		restart, err = m.awaitEnd(ctx)
		require.NoError(t, err)
		require.True(t, restart)
	} else {
		require.ErrorIs(t, err, state.ErrRestart)
		require.False(t, isUnclean(err))
	}
	requireAt(start(t, configs[follower]), revision)
}

func TestAwaitEnd_NamesAFailureOfTheStoreOnce(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	fs := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, segment.Suffix) && full.Load() {
			return syscall.EDQUOT
		}
		return nil
	}))
	m := startWith(t, testConfig(t), onDisk(fs))
	require.NoError(t, put(t, dial(t, m), "a", 10))
	full.Store(true)
	require.Error(t, m.state.Data.Store().Flush())
	_, err := m.awaitEnd(t.Context())
	require.ErrorIs(t, err, syscall.EDQUOT)
	require.Equal(t, 1, strings.Count(err.Error(), syscall.EDQUOT.Error()), "%v", err)
}
