package crash

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
	"etcd.alt/test/smalldisk"
)

// wanted is the variable that enables these tests. They write some hundreds of MiB to memory
// and take half a minute.
const wanted = "CRASH_FULL_DISK"

// onSmallDisk runs a test, if enabled, with a file system of mib MiB.
func onSmallDisk(t *testing.T, mib int, test func(t *testing.T, disk string)) {
	t.Helper()
	if os.Getenv(wanted) != "1" {
		t.Skipf("It fills a disk in memory, which takes a while, and runs only with %s=1 (make full).", wanted)
	}
	smalldisk.Run(t, mib, test)
}

// bulk has the puts of the writers: values that cannot be compressed.
type bulk struct {
	mu struct {
		sync.Mutex
		next int
		sums map[string][sha256.Size]byte // of the acknowledged values
	}
}

func newBulk() *bulk {
	b := &bulk{}
	b.mu.sums = map[string][sha256.Size]byte{}
	return b
}

const bulkValue = 64 << 10

// fill puts until every writer was refused with NoSpace for a second.
func (b *bulk) fill(t *testing.T, m *member.Member) {
	t.Helper()
	conn := m.Dial()
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			source := rand.NewChaCha8([32]byte{byte(w)})
			value := make([]byte, bulkValue)
			for refusals := 0; refusals < 100; {
				b.mu.Lock()
				key := fmt.Sprintf("bulk/%06d", b.mu.next)
				b.mu.next++
				b.mu.Unlock()
				source.Read(value)
				_, err := put(ctx, conn, key, string(value))
				if status.Code(err) == codes.ResourceExhausted {
					refusals++
					time.Sleep(10 * time.Millisecond)
					continue
				}
				if err != nil {
					t.Errorf("%s: %v", key, err)
					return
				}
				refusals = 0
				b.mu.Lock()
				b.mu.sums[key] = sha256.Sum256(value)
				b.mu.Unlock()
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.Logf("the member's log:\n%s", m.Log())
	}
}

// verify checks that all acknowledged puts exist.
func (b *bulk) verify(t *testing.T, m *member.Member) (revision int64) {
	t.Helper()
	conn := m.Dial()
	defer conn.Close()
	res := &etcdserverpb.RangeResponse{}
	require.NoError(t, invoke(t.Context(), conn, "Range", &etcdserverpb.RangeRequest{Key: []byte("bulk/"), RangeEnd: []byte("bulk0")}, res))
	require.Len(t, res.Kvs, len(b.mu.sums))
	for _, kv := range res.Kvs {
		require.Equal(t, b.mu.sums[string(kv.Key)], sha256.Sum256(kv.Value), "%s", kv.Key)
	}
	return res.Header.Revision
}

// thin deletes every second key and compacts the history.
func (b *bulk) thin(t *testing.T, conn *grpc.ClientConn) {
	t.Helper()
	var revision int64
	n := 0
	for key := range b.mu.sums {
		if n++; n%2 == 0 {
			continue
		}
		res := &etcdserverpb.DeleteRangeResponse{}
		require.NoError(t, invoke(t.Context(), conn, "DeleteRange", &etcdserverpb.DeleteRangeRequest{Key: []byte(key)}, res))
		require.EqualValues(t, 1, res.Deleted)
		delete(b.mu.sums, key)
		revision = res.Header.Revision
	}
	require.NoError(t, invoke(t.Context(), conn, "Compact", &etcdserverpb.CompactionRequest{Revision: revision, Physical: true}, &etcdserverpb.CompactionResponse{}))
}

// fillAndThin fills the disk, kills the member and frees space, in three rounds.
func (b *bulk) fillAndThin(t *testing.T, m *member.Member, disk string) {
	for round := range 3 {
		// The member frees the space of a compaction in the background, and may refuse puts meanwhile.
		if !eventually(func() bool {
			b.fill(t, m)
			return t.Failed() || len(b.mu.sums)*bulkValue >= 50<<20
		}) {
			t.Fatalf("round %d: the member holds only %d values; its log:\n%s", round, len(b.mu.sums), m.Log())
		}
		t.Logf("round %d: %d MiB in %d keys, %d MiB of the disk are free", round, len(b.mu.sums)*bulkValue>>20, len(b.mu.sums), smalldisk.Free(t, disk)>>20)
		m.Kill()
		m.Start()
		b.verify(t, m)
		conn := m.Dial()
		b.thin(t, conn)
		began := time.Now()
		takesPuts(t, m, conn)
		t.Logf("it takes puts again %v after the compaction", time.Since(began).Round(time.Millisecond))
		require.NoError(t, conn.Close())
		b.verify(t, m)
	}
}

// takesPuts waits until the member accepts puts.
func takesPuts(t *testing.T, m *member.Member, conn *grpc.ClientConn) {
	t.Helper()
	if !eventually(func() bool {
		_, err := put(t.Context(), conn, "small", "x")
		return err == nil
	}) {
		t.Logf("the member's log:\n%s", m.Log())
		require.Fail(t, "the member does not take puts again")
	}
}

func eventually(holds func() bool) bool {
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		if holds() {
			return true
		}
	}
	return false
}

// A member fills its disk. It must refuse puts and continue to run. No acknowledged put may be
// lost after kill -9. It must accept puts again after keys were deleted and compacted, or after
// the disk has grown.
func TestADiskThatFills(t *testing.T) {
	onSmallDisk(t, 192, func(t *testing.T, disk string) {
		m := member.New(t)
		m.Args("--data-dir", filepath.Join(disk, "data"))
		b := newBulk()
		m.Start()
		b.fillAndThin(t, m, disk)
		b.fill(t, m)
		smalldisk.Resize(t, disk, 384<<20)
		conn := m.Dial()
		defer conn.Close()
		takesPuts(t, m, conn)
		before := len(b.mu.sums)
		b.fill(t, m)
		require.Greater(t, len(b.mu.sums), before*3/2)
		b.verify(t, m)
		m.Stop()
		m.Start()
		b.verify(t, m)
		m.Stop()
	})
}

// Other programs fill the disk to the last byte. The member must delete its reserve and
// continue to run.
func TestADiskThatOthersFill(t *testing.T) { onSmallDisk(t, 192, othersFill) }

func othersFill(t *testing.T, disk string) {
	data := filepath.Join(disk, "data")
	m := member.New(t)
	m.Args("--data-dir", data)
	m.Start()
	conn := m.Dial()
	defer conn.Close()
	for i := range 100 {
		_, err := put(t.Context(), conn, fmt.Sprintf("k%03d", i), "x")
		require.NoError(t, err)
	}
	reserve := filepath.Join(data, "member", "reserve")
	reserved := func() bool {
		info, err := os.Stat(reserve)
		return err == nil && info.Size() == smalldisk.Size(t, disk)/32
	}
	require.True(t, eventually(reserved))

	ballast, err := os.Create(filepath.Join(disk, "ballast"))
	require.NoError(t, err)
	// Everything except the reserve, which the member deletes meanwhile.
	for size := smalldisk.Free(t, disk); ; size -= 64 << 10 { // Btrfs reports more than it can allocate
		if err = syscall.Fallocate(int(ballast.Fd()), 0, 0, size); !errors.Is(err, syscall.ENOSPC) {
			break
		}
	}
	require.NoError(t, errors.Join(err, ballast.Close()))
	require.True(t, eventually(func() bool {
		_, err := os.Stat(reserve)
		return errors.Is(err, fs.ErrNotExist)
	}))
	_, err = put(t.Context(), conn, "k", "x")
	require.Equal(t, codes.ResourceExhausted, status.Code(err))
	for i := range 50 {
		res := &etcdserverpb.DeleteRangeResponse{}
		require.NoError(t, invoke(t.Context(), conn, "DeleteRange", &etcdserverpb.DeleteRangeRequest{Key: fmt.Appendf(nil, "k%03d", i)}, res))
		require.EqualValues(t, 1, res.Deleted)
	}
	require.NoError(t, invoke(t.Context(), conn, "Compact", &etcdserverpb.CompactionRequest{Revision: 150, Physical: true}, &etcdserverpb.CompactionResponse{}))
	m.Stop()
	m.Start()
	_, err = put(t.Context(), conn, "k", "x")
	require.Equal(t, codes.ResourceExhausted, status.Code(err))
	require.NoError(t, os.Remove(ballast.Name()))
	takesPuts(t, m, conn)
	require.True(t, eventually(reserved))
	res := &etcdserverpb.RangeResponse{}
	require.NoError(t, invoke(t.Context(), conn, "Range", &etcdserverpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}, res))
	require.EqualValues(t, 50, res.Count)
	m.Stop()
}

// Real file systems preallocate blocks, copy on write, and free space late.
func TestFileSystem_Fills(t *testing.T) {
	fsType := os.Getenv("CRASH_FILE_SYSTEM")
	if fsType == "" {
		t.Skip("It needs root, and runs only with a type in CRASH_FILE_SYSTEM (make filesystems).")
	}
	t.Run("others", func(t *testing.T) {
		smalldisk.RunOn(t, fsType, 1024, func(t *testing.T, disk *smalldisk.Image) { othersFill(t, disk.Dir()) })
	})
	t.Run("member", func(t *testing.T) {
		smalldisk.RunOn(t, fsType, 1024, func(t *testing.T, disk *smalldisk.Image) {
			m := member.New(t)
			m.Args("--data-dir", filepath.Join(disk.Dir(), "data"))
			m.Start()
			newBulk().fillAndThin(t, m, disk.Dir())
			m.Stop()
		})
	})
}
