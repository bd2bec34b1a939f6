package metrics

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/member"
	"etcd.alt/internal/state"
)

func TestApplyDuration_EntriesShareTheirBatch(t *testing.T) {
	a := newApplied()
	var tally machine.Tally
	tally.Done[machine.Put], tally.Refused[machine.Put], tally.Done[machine.Txn] = 7, 1, 2
	a.add(tally, 100*time.Millisecond, 10)
	a.add(tally, 200*time.Millisecond, 10)
	puts := a.took[machine.Put][1].Counts()
	require.Equal(t, uint64(14), puts.Count)
	require.Equal(t, float64(7*(10+20)*time.Millisecond), puts.Sum)
	require.Equal(t, uint64(2), a.took[machine.Put][0].Counts().Count)
	require.Equal(t, uint64(4), a.took[machine.Txn][1].Counts().Count)
	require.Zero(t, a.took[machine.DeleteRange][1].Counts().Count)
}

// Puts with ignore_value split the batch after entry 17.
func TestApplyDuration_CoversAllPartsOfABatch(t *testing.T) {
	var entries []*raftpb.Entry
	for id := uint64(1); id <= 18; id++ {
		put := &pb.PutRequest{Key: []byte("k"), IgnoreValue: true}
		if id == 1 {
			put = &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 4<<20)}
		}
		data, err := (&pb.InternalRaftRequest{ID: id, Put: put}).MarshalVT()
		require.NoError(t, err)
		entries = append(entries, &raftpb.Entry{Index: &id, Data: data})
	}
	for name, lastWanted := range map[string]uint64{"answers in both parts": 18, "answers in the first part": 1} {
		t.Run(name, func(t *testing.T) {
			var ends []time.Time
			members := []member.Member{{ID: 1, Name: "a", PeerURLs: []string{"http://127.0.0.1:1"}}}
			s, err := state.Open(state.Options{
				Data:    datadir.Options{FS: vfs.Default, Path: t.TempDir(), Begin: datadir.NewCluster(1, members)},
				Applied: func([]*raftpb.Entry) { ends = append(ends, time.Now()) },
			})
			require.NoError(t, err)
			defer s.Close()
			defer s.Data.Log.Close()
			var took time.Duration
			m := (&Registry{applied: newApplied()}).Machine(s, 0, func(d time.Duration, _ int, _ uint64) { took = d })
			_, _, err = m.Apply(entries, func(id uint64) bool { return id <= lastWanted }, func(uint64, any, error) {})
			require.NoError(t, err)
			require.Len(t, ends, 2)
			require.GreaterOrEqual(t, took, ends[1].Sub(m.began))
		})
	}
}
