package server

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/api/etcdserverpb"
)

// A leader of two members gets two calls of MemberRemove at the same time, one for the
// other member and one for itself. Both pass the first check. The second change waits for
// the first one, and is then checked again. Without this check the raft library panics
// when it applies the removal of the last voter, and again at every start.
//
// The members run in another process, because they may panic.
func TestMemberRemove_KeepsTheLastVoter(t *testing.T) {
	dir := os.Getenv("LASTVOTER_DIR")
	switch os.Getenv("LASTVOTER_STEP") {
	case "remove":
		removeBoth(t, dir)
		return
	case "restart", "force":
		at, err := os.ReadFile(filepath.Join(dir, "leader"))
		require.NoError(t, err)
		c := testConfig(t)
		c.DataDir, c.ForceNewCluster = string(at), os.Getenv("LASTVOTER_STEP") == "force"
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		m, err := Start(ctx, c, zap.NewNop())
		require.NoError(t, err)
		require.NoError(t, m.Close())
		return
	}
	t.Parallel() // the test mostly waits
	dir = t.TempDir()
	for _, step := range []string{"remove", "restart", "force"} {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
		cmd.Env = append(os.Environ(), "LASTVOTER_DIR="+dir, "LASTVOTER_STEP="+step)
		out, err := cmd.CombinedOutput()
		cancel()
		if err != nil {
			t.Errorf("%s: %v\n%s", step, err, firstLines(out, 25))
		}
	}
}

func firstLines(b []byte, n int) []byte {
	for i, c := range b {
		if c == '\n' {
			if n--; n == 0 {
				return b[:i]
			}
		}
	}
	return b
}

func removeBoth(t *testing.T, dir string) {
	var mu sync.Mutex
	holding := false
	var held []func()
	configs := steadyClusterOf(t, 2)
	envs := environments(len(configs), defaultEnvironment())
	for i, c := range configs {
		c.DataDir = filepath.Join(dir, fmt.Sprint(i))
		envs[i].sending = func(send func([]*raftpb.Message)) func([]*raftpb.Message) {
			return func(ms []*raftpb.Message) {
				mu.Lock()
				defer mu.Unlock()
				var now, later []*raftpb.Message
				for _, m := range ms {
					if holding && m.GetType() == raftpb.MsgApp {
						later = append(later, m)
					} else {
						now = append(now, m)
					}
				}
				if len(later) > 0 {
					held = append(held, func() { send(later) })
				}
				send(now)
			}
		}
	}
	members := startAllWith(t, configs, envs)
	leader := leaderOf(t, members)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "leader"), []byte(configs[leader].DataDir), 0o600))
	self, other := members[leader].state.Data.Identity.MemberID, members[1-leader].state.Data.Identity.MemberID
	steady(t, members[leader], other)
	require.Eventually(t, func() bool { return members[leader].service.ClusterVersion() == "3.7.0" }, time.Minute, 10*time.Millisecond, "the leader proposes nothing itself")
	conn := dial(t, members[leader])

	mu.Lock()
	holding = true // a slow network, or a slow disk
	mu.Unlock()
	answers := make([]error, 2)
	var asked sync.WaitGroup
	for i, id := range []uint64{other, self} {
		asked.Go(func() {
			_, answers[i] = call[etcdserverpb.MemberRemoveResponse](t, conn, "Cluster/MemberRemove", &etcdserverpb.MemberRemoveRequest{ID: id})
		})
		require.Eventually(t, func() bool { return members[leader].service.Gauges().ProposalsPending == i+1 }, time.Minute, time.Millisecond)
	}
	mu.Lock()
	holding = false
	for _, send := range slices.Clone(held) {
		send()
	}
	mu.Unlock()
	asked.Wait()
	t.Logf("answers: %v, %v", answers[0], answers[1])
	_, err := call[etcdserverpb.RangeResponse](t, conn, "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("k")})
	require.NoError(t, err, "the last member has a quorum")
	require.NotEmpty(t, members[leader].state.View().Members.Members)
}
