package machine

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

func TestApply_RequestsOfOtherVersions(t *testing.T) {
	s, err := store.Open(store.Options{FS: disk.New(), Dir: "store"})
	require.NoError(t, err)
	defer s.Close()
	u, err := mvcc.Load(s, 1, 1)
	require.NoError(t, err)
	m, err := New(s, u, Options{MaxLearners: 1})
	require.NoError(t, err)
	apply := func(index uint64, field protowire.Number) error {
		data := protowire.AppendBytes(protowire.AppendTag(nil, field, protowire.BytesType), []byte("\x12\x03PUT"))
		_, err := m.Apply([]*raftpb.Entry{{Index: new(index), Term: proto.Uint64(1), Data: data}}, func(uint64) bool { return false })
		return err
	}
	require.NoError(t, apply(1, 2), "a request of etcd 2 has no effect")
	bare := []byte("\x08\x01\x12\x03PUT\x1a\x0a/0/version\x22\x053.4.0\x28\x00")
	_, err = m.Apply([]*raftpb.Entry{{Index: proto.Uint64(2), Term: proto.Uint64(1), Data: bare}}, func(uint64) bool { return false })
	require.NoError(t, err, "nor has one without a wrapper")
	require.ErrorContains(t, apply(3, 2000), "a request of a kind that this version does not know")
}
