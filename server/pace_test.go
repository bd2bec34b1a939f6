package server

import (
	"io"
	"path"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/emptypb"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/processors"
)

// A backup took three times its processor time, even on a large machine.
func TestPace_FollowsTheProcessors(t *testing.T) {
	const steps, step = 1000, 100 * time.Microsecond
	for n, share := range map[int]float64{1: 1. / 3, 2: 1. / 3, 3: 1. / 2, 4: 2. / 3, 5: 5. / 6, 6: 1, 64: 1} {
		synctest.Test(t, func(t *testing.T) {
			rest, began := paceOn(n), time.Now()
			for range steps {
				time.Sleep(step)
				rest()
			}
			require.InDelta(t, share, (steps*step).Seconds()/time.Since(began).Seconds(), 0.01, "%d processors", n)
		})
	}
}

func TestPace_RestsOnlyWhileActive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests processors.Activity
		rests := 0
		rest := whileActive(&requests, func() { rests++ })
		rest()
		require.Zero(t, rests)
		requests.Note()
		rest()
		rest()
		require.Equal(t, 2, rests)
		time.Sleep(time.Second)
		rest()
		require.Equal(t, 2, rests)
	})
}

func TestPace_CallsAndAppliedEntriesAreActivity(t *testing.T) {
	t.Parallel()
	members := startAll(t, steadyClusterOf(t, 2))
	m, now := members[0], time.Now()
	noted := func() bool {
		now = now.Add(time.Hour)
		return m.activity.Recent(now)
	}
	putKeys(t, m, "a")
	require.Eventually(t, func() bool { return !noted() }, time.Minute, time.Millisecond)
	_, err := call[etcdserverpb.RangeResponse](t, dial(t, m), "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("a"), Serializable: true})
	require.NoError(t, err)
	require.Eventually(t, noted, 20*time.Second, time.Millisecond, "a read")
	putKeys(t, members[1], "b")
	require.Eventually(t, noted, 20*time.Second, time.Millisecond, "a write at another member")
}

func TestPace_BackupChecksTheActivity(t *testing.T) {
	m := start(t, testConfig(t))
	_, err := call[etcdserverpb.PutResponse](t, dial(t, m), "KV/Put", &etcdserverpb.PutRequest{Key: []byte("a"), Value: make([]byte, 1<<20)})
	require.NoError(t, err)
	file, err := m.state.Backup(t.Context())
	require.NoError(t, err)
	defer file.Close()
	now := time.Now()
	require.Eventually(t, func() bool { // the member may apply an entry of its own meanwhile
		m.activity.Note()
		_, err := file.WriteTo(io.Discard)
		now = now.Add(time.Hour) // only a request that the backup has not seen counts so much later
		return err == nil && !m.activity.Recent(now)
	}, 20*time.Second, time.Millisecond)
}

func TestPace_BackgroundWorkKeepsTheCPULimit(t *testing.T) {
	var callers sync.Map
	env := defaultEnvironment()
	env.govern = func() {
		stack := make([]uintptr, 12)
		for frames, more := runtime.CallersFrames(stack[:runtime.Callers(2, stack)]), true; more; {
			var f runtime.Frame
			f, more = frames.Next()
			callers.Store(path.Base(f.Function), true)
		}
	}
	m := startWith(t, testConfig(t), env)
	conn := dial(t, m)
	do := func(method string, request any) {
		_, err := call[emptypb.Empty](t, conn, method, request)
		require.NoError(t, err, method)
	}
	require.NoError(t, put(t, conn, "large", 1<<20))
	do("KV/Compact", &etcdserverpb.CompactionRequest{Revision: putKeys(t, m, "a"), Physical: true})
	do("KV/Compact", &etcdserverpb.CompactionRequest{Revision: putKeys(t, m, "a", "a"), Physical: true})
	do("Maintenance/Defragment", &etcdserverpb.DefragmentRequest{})
	do("Maintenance/Hash", &etcdserverpb.HashRequest{})
	do("Auth/UserAdd", &etcdserverpb.AuthUserAddRequest{Name: "a", Password: "b"})
	file, err := m.state.Backup(t.Context())
	require.NoError(t, err)
	defer file.Close()
	_, err = file.WriteTo(io.Discard)
	require.NoError(t, err)
	for _, work := range []string{
		"store.tableFile.Write", "store.(*Store).neededRecords", "store.VerifyFile", "backup.(*Snapshot).worked",
		"service.(*Service).answerWholeHash", "password.generate", "server.(*Member).routineHash",
	} {
		_, called := callers.Load(work)
		assert.True(t, called, work)
	}
}

func TestPace_SweepWaitsForTheCPULimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Member{govern: func() { time.Sleep(time.Second) }, ready: make(chan struct{})}
		close(m.ready)
		began, resumed := time.Now(), make(chan time.Duration)
		m.restSweep(func() { resumed <- time.Since(began) })
		require.Zero(t, time.Since(began), "the raft loop does not wait")
		require.Equal(t, time.Second+restSpan, <-resumed)
	})
}

func TestPace_StartAndStopUseTheWholeCPULimit(t *testing.T) {
	rests := 0
	m := &Member{govern: func() { rests++ }, ready: make(chan struct{}), stopTicks: make(chan struct{})}
	m.limitCPU()
	require.Zero(t, rests)
	close(m.ready)
	m.limitCPU()
	require.Equal(t, 1, rests)
	close(m.stopTicks)
	m.limitCPU()
	require.Equal(t, 1, rests)
}
