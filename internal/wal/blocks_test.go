package wal

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/test/sim/disk"
)

// endRecorder records the end offset of the last write to a file.
type endRecorder struct {
	vfs.File
	end int64
}

func (r *endRecorder) WriteAt(p []byte, offset int64) (int, error) {
	r.end = offset + int64(len(p))
	return r.File.WriteAt(p, offset)
}

// The kernel reads a block from the disk before it changes a part of it. A write must not extend a segment for that.
func TestAppend_WritesUpToTheEndOfABlock(t *testing.T) {
	const size = 3*blockBytes + 1000
	l, err := Create(Options{FS: disk.New(), Dir: "log", SegmentBytes: size}, Position{}, nil)
	require.NoError(t, err)
	defer l.Close()
	r := &endRecorder{File: l.active}
	l.active = r
	for _, c := range []struct{ value, end int }{{1, blockBytes}, {1, blockBytes}, {blockBytes, 2 * blockBytes}, {2 * blockBytes, size}} {
		require.NoError(t, l.Append(Batch{Entries: []*raftpb.Entry{entry(l.Last().Index+1, 1, strings.Repeat("x", c.value))}}))
		require.EqualValues(t, c.end, r.end)
	}
}
