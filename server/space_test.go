package server

import (
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/etcdserverpb"
)

// shortDisk is a disk with as much free space as the test sets.
type shortDisk struct {
	vfs.FS
	free atomic.Uint64
}

func (d *shortDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	const total = 100 << 30
	free := d.free.Load()
	return vfs.DiskUsage{TotalBytes: total, AvailBytes: free, UsedBytes: total - free}, nil
}

// If there is little space on its disk, a member refuses writes that grow the data.
// It reports that in its status, and raises no alarm. When there is space again, it
// accepts all writes.
func TestDiskSpace_LowRefusesPuts(t *testing.T) {
	t.Parallel()
	disk := &shortDisk{FS: vfs.Default}
	disk.free.Store(50 << 30)
	m, err := startIn(t.Context(), onDisk(disk), testConfig(t), zap.NewNop())
	require.NoError(t, err)
	defer func() { require.NoError(t, m.Close()) }()
	conn := dial(t, m)
	require.NoError(t, put(t, conn, "a", 1))
	require.NoError(t, put(t, conn, "b", 1))
	errorsOf := func() []string {
		st, err := call[etcdserverpb.StatusResponse](t, conn, "Maintenance/Status", &etcdserverpb.StatusRequest{})
		require.NoError(t, err)
		return st.Errors
	}
	require.Empty(t, errorsOf())
	refuses := func() float64 {
		return value(t, scrape(t, "http://"+m.ClientAddresses()[0].String()), "etcd_server_disk_space_low")
	}
	require.Zero(t, refuses())

	disk.free.Store(1 << 20)
	require.Eventually(t, func() bool { return put(t, conn, "a", 1) != nil }, time.Minute, 10*time.Millisecond)
	err = put(t, conn, "a", 1)
	require.Equal(t, codes.ResourceExhausted, status.Code(err))
	require.Equal(t, noSpace, status.Convert(err).Message())
	// The member refuses puts before it deletes the reserve, and has its message after that.
	require.Eventually(t, func() bool { return len(errorsOf()) == 1 }, time.Minute, 10*time.Millisecond)
	require.Equal(t, 1.0, refuses())
	require.Regexp(t, `^disk space low: 1048576 bytes are free for `+regexp.QuoteMeta(m.config.DataDir)+`(/member/wal)?; puts are refused below \d{9} and accepted again at \d{9}$`, errorsOf()[0])
	require.Empty(t, alarms(t, conn, &etcdserverpb.AlarmRequest{}), "the other members have space")

	putOp := &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: &etcdserverpb.PutRequest{Key: []byte("x")}}}
	delOp := &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestDeleteRange{RequestDeleteRange: &etcdserverpb.DeleteRangeRequest{Key: []byte("a")}}}
	_, err = call[etcdserverpb.TxnResponse](t, conn, "KV/Txn", &etcdserverpb.TxnRequest{Success: []*etcdserverpb.RequestOp{putOp}})
	require.ErrorContains(t, err, noSpace)
	_, err = call[etcdserverpb.TxnResponse](t, conn, "KV/Txn", &etcdserverpb.TxnRequest{Success: []*etcdserverpb.RequestOp{delOp}})
	require.NoError(t, err)
	gone, err := call[etcdserverpb.DeleteRangeResponse](t, conn, "KV/DeleteRange", &etcdserverpb.DeleteRangeRequest{Key: []byte("b")})
	require.NoError(t, err)
	require.EqualValues(t, 1, gone.Deleted)
	got, err := call[etcdserverpb.RangeResponse](t, conn, "KV/Range", &etcdserverpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	require.NoError(t, err)
	require.Zero(t, got.Count)
	_, err = call[etcdserverpb.CompactionResponse](t, conn, "KV/Compact", &etcdserverpb.CompactionRequest{Revision: got.Header.Revision, Physical: true})
	require.NoError(t, err)

	_, err = call[etcdserverpb.DefragmentResponse](t, conn, "Maintenance/Defragment", &etcdserverpb.DefragmentRequest{})
	require.ErrorContains(t, err, "there is no room")
	disk.free.Store(100 << 20)
	_, err = call[etcdserverpb.DefragmentResponse](t, conn, "Maintenance/Defragment", &etcdserverpb.DefragmentRequest{})
	require.NoError(t, err, "a defragmentation may use the space below low")
	require.ErrorContains(t, put(t, conn, "a", 1), noSpace)

	disk.free.Store(50 << 30)
	require.Eventually(t, func() bool { return put(t, conn, "a", 1) == nil }, time.Minute, 10*time.Millisecond)
	require.Empty(t, errorsOf())
}

// A member starts on a full disk, and serves reads.
func TestDiskSpace_NoneAtTheStart(t *testing.T) {
	c := testConfig(t)
	m := start(t, c)
	require.NoError(t, put(t, dial(t, m), "a", 1))
	require.NoError(t, m.Close())
	m, err := startIn(t.Context(), onDisk(&shortDisk{FS: vfs.Default}), c, zap.NewNop())
	require.NoError(t, err)
	defer func() { require.NoError(t, m.Close()) }()
	conn := dial(t, m)
	require.ErrorContains(t, put(t, conn, "a", 1), noSpace, "the first put is refused, too")
	got, err := call[etcdserverpb.RangeResponse](t, conn, "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("a")})
	require.NoError(t, err)
	require.EqualValues(t, 1, got.Count)
}

// unmeasured is a disk that does not report its size.
type unmeasured struct{ vfs.FS }

func (unmeasured) GetDiskUsage(string) (vfs.DiskUsage, error) { return vfs.DiskUsage{}, nil }

func TestDiskSpace_UnknownSizeAllowsWrites(t *testing.T) {
	m, err := startIn(t.Context(), onDisk(unmeasured{vfs.Default}), testConfig(t), zap.NewNop())
	require.NoError(t, err)
	defer func() { require.NoError(t, m.Close()) }()
	require.NoError(t, put(t, dial(t, m), "a", 1))
}
