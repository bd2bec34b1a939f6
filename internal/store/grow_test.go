package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// A batch has its changes of leases and users before Grow replaces its buffer.
func TestBatch_GrowKeepsEarlierChanges(t *testing.T) {
	s, err := Open(Options{FS: disk.New(), Dir: "store"})
	require.NoError(t, err)
	defer s.Close()
	b := s.NewBatch()
	b.SetMeta("before", []byte("before"))
	b.Grow(1, reusedBatchBytes)
	b.SetMeta("after", []byte("after"))
	require.NoError(t, b.Commit())
	for _, name := range []string{"before", "after"} {
		value, _, err := s.Meta(name)
		require.NoError(t, err)
		require.Equal(t, name, string(value))
	}
}
