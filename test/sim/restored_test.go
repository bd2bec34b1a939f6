package sim

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/raft"
)

// TestRestored_MembersAgreeOrStop runs SIM_RESTORED clusters whose members get old copies of
// their disks, beginning with the seed SIM_SEED.
func TestRestored_MembersAgreeOrStop(t *testing.T) {
	first, n := number(t, "SIM_SEED", 1), number(t, "SIM_RESTORED", 8)
	var sum RestoredTally
	for seed := first; seed < first+n; seed++ {
		out, err := RunRestored(seed, nil)
		require.NoError(t, err, "replay with: SIM_SEED=%d go test ./test/sim -run TestRestored_Trace -v", seed)
		addFields(&sum, &out)
	}
	t.Logf("%d clusters: %+v", n, sum)
	require.NotZero(t, sum.Acknowledged)
	if n >= 30 {
		require.NotZero(t, sum.Stopped, "no member had to stop")
		require.NotZero(t, sum.Whole, "no cluster was whole in the end")
	}
}

func TestRestored_LossNeedsAllHoldersToStop(t *testing.T) {
	committed := map[string]uint64{"k": 7}
	stoppedWith := &spot{why: raft.ErrDiverged, had: map[string]bool{"k": true}, committed: committed}
	stoppedWithout := &spot{why: raft.ErrDiverged}
	gaveUp, neverHad := &spot{up: true, committed: committed}, &spot{up: true}
	for _, tc := range []struct {
		name  string
		sites []*spot
		want  bool
	}{
		{"the only holder has stopped", []*spot{stoppedWith, neverHad, neverHad}, true},
		{"one of two holders runs on", []*spot{stoppedWith, gaveUp, neverHad}, false},
		{"another member has stopped", []*spot{stoppedWithout, neverHad, neverHad}, false},
		{"no member has stopped", []*spot{neverHad, neverHad, neverHad}, false},
	} {
		require.Equal(t, tc.want, (&restoredRun{sites: tc.sites}).explained("k"), tc.name)
	}
}

// TestRestored_Trace runs the seed SIM_SEED twice and prints its trace.
func TestRestored_Trace(t *testing.T) {
	seed := number(t, "SIM_SEED", 1)
	var story bytes.Buffer
	out, err := RunRestored(seed, &story)
	if os.Getenv("SIM_SEED") != "" {
		t.Logf("\n%s", story.Bytes())
	}
	require.NoError(t, err)
	again, err := RunRestored(seed, nil)
	require.NoError(t, err)
	require.Equal(t, out, again, "the same seed had two different traces")
}
