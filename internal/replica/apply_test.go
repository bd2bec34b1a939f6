package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/raft"
)

// batching is a busy state that records its batches.
type batching struct {
	State
	sizes   []int
	entries []*raftpb.Entry
}

func (*batching) Busy() bool           { return true }
func (*batching) Sweep() (bool, error) { return false, nil }

func (b *batching) Apply(entries []*raftpb.Entry, _ func(uint64) bool, _ func(uint64, any, error)) ([]*raftpb.ConfChange, *raftpb.ConfState, error) {
	b.sizes, b.entries = append(b.sizes, len(entries)), append(b.entries, entries...)
	return nil, nil, nil
}

func TestApplyStage_JoinsSmallTasks(t *testing.T) {
	for name, c := range map[string]struct {
		tasks, want []int         // numbers of entries
		bytes       int           // of each entry
		takes       time.Duration // each entry
		change      int           // the index of a change of the configuration
	}{
		"small":        {tasks: []int{1, 2, 3}, want: []int{6}},
		"many entries": {tasks: []int{mostJoined - 1, 1, 1, mostJoined + 1, 1, 1}, want: []int{mostJoined, 1, mostJoined + 1, 2}},
		"many bytes":   {tasks: []int{1, 1, 1}, bytes: maxLoopBytes / 2, want: []int{2, 1}},
		"slow entries": {tasks: []int{mostJoined, 1, 1, 1}, takes: joinedTime / 2, want: []int{mostJoined, 2, 1}},
		"a change":     {tasks: []int{1, 1, 3, 1, 1}, change: 4, want: []int{2, 3, 2}},
	} {
		var tasks []*raft.Apply
		var all []*raftpb.Entry
		for _, n := range c.tasks {
			for range n {
				e := entryOf(1, uint64(len(all)+1), make([]byte, c.bytes))
				if all = append(all, e); len(all) == c.change {
					e.Type = raftpb.EntryConfChange.Enum()
				}
			}
			tasks = append(tasks, &raft.Apply{Entries: all[len(all)-n:]})
		}
		state := &batching{}
		now := func() time.Duration { return time.Duration(len(state.entries)) * c.takes }
		core := &Core{c: Config{State: state, OnAnswered: func() {}, Now: now}, inbox: newInbox(), calls: newCalls()}
		core.ApplyEntries(tasks...)
		require.Equal(t, c.want, state.sizes, name)
		require.Equal(t, all, state.entries, name)
		core.inbox.take(&core.in, false)
		require.Len(t, core.in.applied, len(tasks), name)
		for i, f := range core.in.applied {
			require.Same(t, tasks[i], f.task, name)
		}
	}
}
