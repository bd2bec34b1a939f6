package container

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"etcd.alt/client"
	"etcd.alt/test/member"
)

// The keys take 160 MB, so the follower has room for one index, but not for two.
func TestFollower_SurvivesASnapshot(t *testing.T) {
	const keys, missed = 80_000, 40_000
	g, binary := newGroup(t, "memory"), member.Build(t)
	first, second, follower := member.Of(t, binary), member.Of(t, binary), g.memberOf(binary)
	var initial []string
	all := []*member.Member{first, second, follower}
	for i, m := range all {
		name, peer := fmt.Sprint("m", i), "http://"+member.FreeAddress(t)
		m.Args("--name", name, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer)
		initial = append(initial, name+"="+peer)
	}
	for _, m := range all {
		m.Args("--initial-cluster", strings.Join(initial, ","))
	}
	first.Launch()
	second.Start()
	follower.Start()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	writer, reader := connect(ctx, t, first), connect(ctx, t, follower)
	requireAllVersions := func(puts int) {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			got, err := reader.Get(ctx, "0", client.WithPrefix(), client.WithCountOnly())
			require.NoError(t, err)
			require.EqualValues(t, keys, got.Count)
			require.EqualValues(t, 1+puts/perTxn, got.Header.Revision)
		}, time.Minute, 100*time.Millisecond)
	}

	_, err := writer.fill(keys)
	require.NoError(t, err)
	requireAllVersions(keys)
	follower.Stop()
	time.Sleep(3 * time.Second) // for two election timeouts, the leader would keep the missed entries for the follower
	_, err = writer.fill(missed)
	require.NoError(t, err)
	g.limitMemory("352M")
	follower.Start()
	requireAllVersions(keys + missed)
	require.Contains(t, follower.Log(), "restarting to install a snapshot")
	follower.Stop()
}
