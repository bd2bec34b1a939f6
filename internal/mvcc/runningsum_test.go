package mvcc

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

func TestShift_CombinesChecksums(t *testing.T) {
	data := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	for _, n := range []int{0, 1, 3, 4, 255, 65537, len(data) - 1} {
		a, b := crc32.Checksum(data[:len(data)-n], castagnoli), crc32.Checksum(data[len(data)-n:], castagnoli)
		require.Equal(t, crc32.Checksum(data, castagnoli), shift(a, int64(n))^b, "%d bytes", n)
	}
	require.Equal(t, shift(shift(1, 3<<30), 3<<30), shift(1, 6<<30))
}

// Other members may have restarted, and read all records. A different hash would raise the alarm CORRUPT.
func TestRunningSum_GivesTheHashOfTheStore(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1)
	require.NoError(t, err)
	u.Put([]byte("stays"), nil, 0)
	u.End()
	stretches := 0
	for round := range 20 {
		for range 2 + r.IntN(30) {
			for i := range 1 + r.IntN(3) {
				if key := fmt.Sprint(i, r.IntN(3)); r.IntN(4) > 0 || !deleteKey(t, u, key) {
					u.Put([]byte(key), make([]byte, r.IntN(markBytes/2)), r.Int64N(2))
				}
			}
			if u.End(); r.IntN(2) == 0 {
				commit(t, s, u)
			}
		}
		// One or two compactions, in the same batch as the last writes.
		for later := r.Int64N(2); later >= 0; later-- {
			require.NoError(t, u.Compact(max(u.compacted+1, u.Revision()-later-r.Int64N(3+10*later))))
		}
		view := commit(t, s, u)
		var want []Hash
		for _, c := range u.garbage.compactions {
			read, err := view.Hash(c.revision)
			require.NoError(t, err)
			if want = append(want, read); len(c.hashing.known) > 0 {
				stretches++
			}
		}
		sweepAll(t, s, u)
		for _, read := range want {
			kept, _ := u.keyspace.hashes.find(read.Revision)
			require.Equal(t, &read, kept, "round %d", round)
		}
		require.Zero(t, u.written.below(u.compacted), "old marks are dropped")
		if round%7 == 6 {
			u, err = Load(s, u.Revision(), 1)
			require.NoError(t, err)
		}
	}
	require.Greater(t, stretches, 10)
}

func TestRunningSum_SavesTheReadsOfACompaction(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1)
	require.NoError(t, err)
	for range 3 * hashBytes / markBytes {
		u.Put([]byte("k"), make([]byte, markBytes), 0)
		u.End()
		commit(t, s, u)
	}
	require.NoError(t, u.Compact(u.Revision()))
	commit(t, s, u)
	step := u.DetachHash()
	require.False(t, step(), "reading the records would take three steps")
}
