package wal

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/test/sim/disk"
)

func TestRead_ChangesNothing(t *testing.T) {
	fs := disk.New()
	l, err := Create(testOptions(fs), Position{}, nil)
	require.NoError(t, err)
	for i := uint64(1); i <= 200; i += 5 { // several segments
		appendSynced(t, l, Batch{Entries: entries(i, i+4, 1), HardState: hard(1, 1, i)})
	}
	require.Greater(t, len(l.segments), 1)
	require.NoError(t, l.Append(Batch{Entries: entries(201, 205, 1)}))
	torn := l.path(l.header.id)
	at := l.synced + batchHeaderSize + 3
	killed := fs.KillImage()
	require.NoError(t, l.Close())
	fs = killed
	require.NoError(t, fs.Flip(torn, at, 1))
	before, err := fs.ReadFile(torn)
	require.NoError(t, err)
	var writes []string
	fs.Inject(func(op disk.Op, path string) error {
		if op != disk.OpRead && op != disk.OpOpen {
			writes = append(writes, path)
		}
		return nil
	})
	for range 2 {
		c, err := Read(fs, testOptions(fs).Dir)
		require.NoError(t, err)
		require.Equal(t, describeAll(entries(1, 200, 1)), describeAll(allEntries(t, c)))
		require.Equal(t, []uint64{0xc1, 0xa1}, []uint64{c.ClusterID, c.MemberID})
		require.NotNil(t, c.Cut)
	}
	require.Empty(t, writes)
	after, err := fs.ReadFile(torn)
	require.NoError(t, err)
	require.Equal(t, before, after)
	_, err = Read(fs, "/nowhere")
	require.ErrorIs(t, err, ErrNoLog)
}

func allEntries(t *testing.T, c *Content) (all []*raftpb.Entry) {
	t.Helper()
	require.NoError(t, c.EachEntry(func(e *raftpb.Entry) error { all = append(all, e); return nil }))
	require.Len(t, all, c.Len)
	return all
}

// New leaders replace uncommitted entries, also across segments, and old segments are released.
func TestRead_EqualsOpen(t *testing.T) {
	for seed := range uint64(100) {
		r, fs := rand.New(rand.NewPCG(seed, 0)), disk.New()
		l, err := Create(testOptions(fs), Position{}, nil)
		require.NoError(t, err)
		var last, commit uint64
		for term := uint64(1); term <= 40; term++ {
			first := last + 1 - r.Uint64N(last-commit+1)
			last = first + r.Uint64N(20)
			commit += r.Uint64N(last-commit+1) * r.Uint64N(2)
			appendSynced(t, l, Batch{Entries: entries(first, last, term), HardState: hard(term, 1, commit)})
		}
		require.NoError(t, l.Release(r.Uint64N(last)))
		require.NoError(t, l.Close())

		c, err := Read(fs, testOptions(fs).Dir)
		require.NoError(t, err)
		got := allEntries(t, c)
		l, want, err := Open(testOptions(fs))
		require.NoError(t, err)
		require.NoError(t, l.Close())
		require.Equal(t, want.Prev, c.Prev, "seed %d", seed)
		require.Equal(t, describeAll(want.Entries), describeAll(got), "seed %d", seed)
	}
}

func TestEachEntry_DoesNotCollectCommittedEntries(t *testing.T) {
	fs := disk.New()
	l, err := Create(testOptions(fs), Position{}, nil)
	require.NoError(t, err)
	for i := uint64(1); len(l.segments) < 3; i++ {
		appendSynced(t, l, Batch{Entries: entries(i, i, 1), HardState: hard(1, 1, i)})
	}
	require.NoError(t, l.Close())
	c, err := Read(fs, testOptions(fs).Dir)
	require.NoError(t, err)

	stop := errors.New("stop")
	require.Equal(t, stop, c.EachEntry(func(*raftpb.Entry) error { return stop }))
	err = c.EachEntry(func(*raftpb.Entry) error {
		fs.Inject(func(disk.Op, string) error { return stop })
		return nil
	})
	require.ErrorIs(t, err, stop, "all segments were read before the first visit")
}

func TestRead_RefusesTheReplacementOfACommittedEntry(t *testing.T) {
	fs := disk.New()
	l, err := Create(testOptions(fs), Position{}, nil)
	require.NoError(t, err)
	appendSynced(t, l, Batch{Entries: entries(1, 5, 1), HardState: hard(1, 1, 5)})
	l.now.hard.commit = 0 // otherwise Append refuses the next batches
	appendSynced(t, l, Batch{HardState: hard(2, 1, 1)})
	appendSynced(t, l, Batch{Entries: entries(3, 3, 2)})
	require.NoError(t, l.Close())
	_, err = Read(fs, testOptions(fs).Dir)
	require.ErrorContains(t, err, "entry 3 replaces a committed entry")
}
