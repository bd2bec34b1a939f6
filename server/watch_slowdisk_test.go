package server

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/segment"
)

// overlapFS is a disk that can read records slowly, and notes whether such reads overlap.
type overlapFS struct {
	vfs.FS
	slow, overlapped atomic.Bool
	reading          atomic.Int64
}

type overlapFile struct {
	vfs.File
	fs *overlapFS
}

func (fs *overlapFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, opts...)
	if err != nil || !strings.HasSuffix(name, segment.Suffix) {
		return f, err
	}
	return &overlapFile{f, fs}, nil
}

// Unwrap implements vfs.FS.
func (fs *overlapFS) Unwrap() vfs.FS { return fs.FS }

// Fd hides the file from reads that bypass ReadAt.
func (f *overlapFile) Fd() uintptr { return vfs.InvalidFd }

func (f *overlapFile) ReadAt(p []byte, off int64) (int, error) {
	if f.fs.slow.Load() {
		if f.fs.reading.Add(1) > 1 {
			f.fs.overlapped.Store(true)
		}
		time.Sleep(2 * time.Millisecond)
		f.fs.reading.Add(-1)
	}
	return f.File.ReadAt(p, off)
}

// All live watchers wait while the hub reads previous records.
func TestWatch_ReadsPreviousRecordsOfASlowDiskInParallel(t *testing.T) {
	const n = 100
	c := testConfig(t)
	m := start(t, c)
	fill := &pb.TxnRequest{}
	for i := range n {
		key := fmt.Appendf(nil, "k%03d", i)
		fill.Success = append(fill.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: key}}})
	}
	_, err := call[pb.TxnResponse](t, dial(t, m), "KV/Txn", fill)
	require.NoError(t, err)
	require.NoError(t, m.Close())

	fs := &overlapFS{FS: vfs.Default}
	m, err = startIn(t.Context(), onDisk(fs), c, zap.NewNop())
	require.NoError(t, err)
	defer func() { require.NoError(t, m.Close()) }()
	conn := dial(t, m)
	w := openWatch(t, conn)
	w.create(&pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true})
	require.True(t, w.next().Created)
	fs.slow.Store(true)
	_, err = call[pb.DeleteRangeResponse](t, conn, "KV/DeleteRange", &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
	require.NoError(t, err)
	events := w.next().Events
	require.Len(t, events, n)
	for _, e := range events {
		require.Equal(t, e.Kv.Key, e.PrevKv.GetValue())
	}
	require.True(t, fs.overlapped.Load())
}
