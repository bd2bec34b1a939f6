package server

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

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
