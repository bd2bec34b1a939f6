package state

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
)

// Puts with ignore_value are small entries that write large records.
func TestApply_LimitsTheCopiedValuesOfABatch(t *testing.T) {
	s := joining(t, 1, 1)
	var batches []int
	s.options.Applied = func(entries []*raftpb.Entry) {
		batches = append(batches, len(entries))
		require.Equal(t, entries[len(entries)-1].GetIndex(), s.View().Applied, "each batch has its own applied index")
	}
	var entries []*raftpb.Entry
	var want, answered []uint64
	for id := uint64(1); id <= 20; id++ {
		put := &etcdserverpb.PutRequest{Key: []byte("k"), IgnoreValue: true}
		if id == 1 {
			put = &etcdserverpb.PutRequest{Key: []byte("k"), Value: make([]byte, 4<<20)}
		}
		data, err := (&etcdserverpb.InternalRaftRequest{Header: &etcdserverpb.RequestHeader{ID: id}, Put: put}).MarshalVT()
		require.NoError(t, err)
		entries, want = append(entries, &raftpb.Entry{Index: new(id), Term: proto.Uint64(1), Data: data}), append(want, id)
	}
	_, _, err := s.Apply(entries, func(uint64) bool { return true }, func(id uint64, _ any, err error) {
		require.NoError(t, err)
		answered = append(answered, id)
	})
	require.NoError(t, err)
	require.Equal(t, []int{16, 4}, batches)
	require.Equal(t, want, answered)
	require.EqualValues(t, 20, s.View().Applied)
	require.EqualValues(t, 21, s.View().Keys.Revision)
	require.EqualValues(t, 2, s.Largest().Result.Revision, "no request has more changes than the first one")
}

// A member that catches up gets many deletes at once, although the client has sent them one by one.
func TestApply_LimitsTheDeletedKeysOfABatch(t *testing.T) {
	s := joining(t, 1, 1)
	apply := func(request func(first byte) *etcdserverpb.InternalRaftRequest) (batches []int) {
		var entries []*raftpb.Entry
		for i := range byte(20) {
			data, err := request(i).MarshalVT()
			require.NoError(t, err)
			entries = append(entries, &raftpb.Entry{Index: new(s.View().Applied + 1 + uint64(i)), Term: proto.Uint64(1), Data: data})
		}
		s.options.Applied = func(entries []*raftpb.Entry) { batches = append(batches, len(entries)) }
		_, _, err := s.Apply(entries, func(uint64) bool { return false }, nil)
		require.NoError(t, err)
		return batches
	}
	apply(func(first byte) *etcdserverpb.InternalRaftRequest {
		return &etcdserverpb.InternalRaftRequest{Put: &etcdserverpb.PutRequest{Key: bytes.Repeat([]byte{first}, 4<<20)}}
	})
	require.Equal(t, []int{16, 4}, apply(func(first byte) *etcdserverpb.InternalRaftRequest {
		return &etcdserverpb.InternalRaftRequest{DeleteRange: &etcdserverpb.DeleteRangeRequest{Key: []byte{first}, RangeEnd: []byte{first + 1}}}
	}))
	require.EqualValues(t, 41, s.View().Keys.Revision)
}
