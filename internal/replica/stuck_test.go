package replica

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/internal/raft"
)

func TestCheckCommit_WarnsOnlyOfAStuckLeader(t *testing.T) {
	const timeout = 70
	for name, c := range map[string]struct {
		at    func(tick uint64) (s raft.Status, last uint64)
		lines int
	}{
		"stuck": {func(uint64) (raft.Status, uint64) { return raft.Status{IsLeader: true, Term: 2, Commit: 4}, 5 }, 2},
		"idle":  {func(uint64) (raft.Status, uint64) { return raft.Status{IsLeader: true, Term: 2, Commit: 5}, 5 }, 0},
		"busy": {func(n uint64) (raft.Status, uint64) {
			return raft.Status{IsLeader: true, Term: 2, Commit: n}, n + timeout
		}, 0},
		"deposed": {func(n uint64) (raft.Status, uint64) { return raft.Status{IsLeader: n < timeout, Term: 2, Commit: 4}, 5 }, 0},
		"new term": {func(n uint64) (raft.Status, uint64) {
			return raft.Status{IsLeader: true, Term: 2 + n/timeout, Commit: 4}, 5
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			core, lines := observer.New(zap.WarnLevel)
			r := &Core{c: Config{RequestTicks: timeout, Logger: zap.New(core)}}
			for ; r.now < 3*timeout; r.now++ {
				status, last := c.at(uint64(r.now))
				r.progress = []raft.Progress{{ID: 1, Match: last}, {ID: 0xb, Match: status.Commit}}
				r.checkCommit(status)
			}
			require.Equal(t, c.lines, lines.Len())
			for _, line := range lines.All() {
				require.Equal(t, []any{"1=5", "b=4"}, line.ContextMap()["acknowledged"])
			}
		})
	}
}
