package datadir

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/member"
	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

func openMember(t *testing.T, fs *disk.FS, self uint64) *Data {
	t.Helper()
	members := []member.Member{{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}}, {ID: 2, PeerURLs: []string{"http://127.0.0.1:2"}}}
	d, err := Open(Options{
		FS: fs, Path: "data", Log: "data/log", WAL: wal.Options{Salt: 1, SegmentBytes: 16 << 10},
		Store:      store.Options{DisableAutomaticCompactions: true},
		Begin:      NewCluster(self, members),
		Background: func(do func()) { do() },
	})
	require.NoError(t, err)
	return d
}

// archiveOf makes a copy of a store at entry 9 of term 3, and returns its archive.
func archiveOf(t *testing.T, from *Data) []byte {
	t.Helper()
	b := from.Store().NewBatch()
	b.SetApplied(store.Applied{Index: 9, Term: 3, Revision: 5})
	require.NoError(t, b.Commit())
	a, err := from.Checkpoint()
	require.NoError(t, err)
	require.EqualValues(t, 9, a.Index)
	r, err := from.Archive(9)
	require.NoError(t, err)
	archive, err := io.ReadAll(r)
	require.NoError(t, err)
	require.NoError(t, r.Close())
	return archive
}

// A snapshot is in force already, and arrives again, because its sender has got
// no answer. The store stays as it is.
func TestReceive_KeepsASnapshotThatIsInForce(t *testing.T) {
	from, fs := openMember(t, disk.New(), 1), disk.New()
	archive := archiveOf(t, from)

	to := openMember(t, fs, 2)
	require.NoError(t, to.Receive(9, 3, bytes.NewReader(archive)))
	in, err := to.Take(9, 3)
	require.NoError(t, err)
	old, err := to.Switch(in, nil)
	require.NoError(t, err)
	to.Retire(old, func(err error) { require.NoError(t, err) })
	again := bytes.NewReader(archive)
	require.NoError(t, to.Receive(9, 3, again), "raft answers the sender")
	require.Zero(t, again.Len(), "it was read to the end")
	applied, ok, err := to.Store().DurableApplied()
	require.NoError(t, err)
	require.True(t, ok)
	require.EqualValues(t, 9, applied.Index)
	files, err := fs.List(to.Store().Dir())
	require.NoError(t, err)
	require.NotEmpty(t, files)
	require.NoError(t, to.Log.Close())
	require.NoError(t, to.Close())
	require.NoError(t, from.Log.Close())
	require.NoError(t, from.Close())
}

// The database of another member, and the store that is made of it, lie on the disk at the same time.
func TestReceiveDatabase_NeedsRoomForTheStoreToo(t *testing.T) {
	fs := disk.New()
	full := errors.New("no room")
	d, err := Open(Options{FS: fs, Path: "a", WAL: wal.Options{Salt: 1, SegmentBytes: 1 << 20},
		Store: store.Options{DisableAutomaticCompactions: true}, Begin: NewCluster(7, []member.Member{{ID: 7, PeerURLs: []string{"http://127.0.0.1:1"}}}),
		Room: func(bytes int64) error {
			if fs.Used()+bytes > saveStep+2<<20 {
				return full
			}
			return nil
		}})
	require.NoError(t, err)
	err = d.ReceiveDatabase(5, 2, bytes.NewReader(make([]byte, saveStep-1)), func(string, *store.Store) error {
		return errors.New("a store is made")
	})
	require.ErrorIs(t, err, full)
	require.NoError(t, d.Log.Close())
	require.NoError(t, d.Close())
}

// The raft loop calls Discard and Drop.
func TestDiscardAndDrop_DeleteInTheBackground(t *testing.T) {
	fs := disk.New()
	d := openMember(t, fs, 1)
	require.NoError(t, d.Receive(9, 3, bytes.NewReader(archiveOf(t, d))))
	before, err := fs.List(d.directory.home)
	require.NoError(t, err)
	var waiting []func()
	d.options.Background = func(do func()) { waiting = append(waiting, do) }
	failed := func(err error) { t.Error(err) }

	d.Discard(9, failed)
	d.Drop(9, 3, failed)
	_, err = d.Archive(9)
	require.ErrorContains(t, err, "there is no copy")
	_, err = d.Take(9, 3)
	require.ErrorContains(t, err, "there is no snapshot")
	names, err := fs.List(d.directory.home)
	require.NoError(t, err)
	require.Equal(t, before, names)

	for _, do := range waiting {
		do()
	}
	names, err = fs.List(d.directory.home)
	require.NoError(t, err)
	require.Len(t, names, len(before)-2)
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}

// The sender is the leader, and the syncs of its log would wait for a deletion in one step.
func TestArchiveFormat2_DeletesItsCopyInTheBackground(t *testing.T) {
	d := openMember(t, disk.New(), 1)
	archiveOf(t, d)
	var waiting []func()
	d.options.Background = func(do func()) { waiting = append(waiting, do) }
	failed := func(err error) { t.Error(err) }
	r, err := d.ArchiveFormat2(9, func(*store.Store) error { return nil }, failed)
	require.NoError(t, err)
	d.Discard(9, failed)
	waiting[0]()

	require.NoError(t, errors.Join(r.Close(), r.Close()))
	require.True(t, d.shared(), "the copy is still there")
	require.Len(t, waiting, 2)
	waiting[1]()
	require.False(t, d.shared())
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}

func TestArchiveFormat2_LimitsItsFailedEngines(t *testing.T) {
	fs := disk.New()
	d := openMember(t, fs, 1)
	archiveOf(t, d)
	var engines atomic.Int32
	fs.Inject(func(op disk.Op, name string) error {
		if op == disk.OpWrite && strings.Contains(name, copyPrefix) && strings.HasSuffix(name, ".sst") {
			engines.Add(1)
			return syscall.EIO
		}
		return nil
	})
	for try := range mostStuck + 2 {
		_, err := d.ArchiveFormat2(9, nil, func(err error) { t.Error(err) })
		if try < mostStuck {
			require.ErrorIs(t, err, syscall.EIO)
		} else {
			require.ErrorContains(t, err, "restart this member")
		}
	}
	require.EqualValues(t, mostStuck, engines.Load())
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}

// The raft loop discards a copy when the member loses its leadership. The disk is not to blame.
func TestArchiveFormat2_ADiscardedCopyIsNoFailedEngine(t *testing.T) {
	d := openMember(t, disk.New(), 1)
	for revision := range int64(8) { // the tables of a copy are opened when they are read
		b := d.Store().NewBatch()
		b.SetRecord(store.Revision{Main: revision + 2}, false, []byte("key"), []byte("record"))
		b.SetApplied(store.Applied{Index: 9, Term: 3, Revision: revision + 2})
		require.NoError(t, errors.Join(b.Commit(), d.Store().Flush()))
	}
	failed := func(err error) { t.Error(err) }
	d.options.Room = func(int64) error {
		d.Discard(9, failed)
		return nil
	}
	for range mostStuck + 1 {
		_, err := d.Checkpoint()
		require.NoError(t, err)
		_, err = d.ArchiveFormat2(9, nil, failed)
		require.EqualError(t, err, "datadir: the copy up to entry 9 was discarded while it was read")
	}
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}

func TestArchiveFormat2_ADiscardedCopyHidesNoFailedWrite(t *testing.T) {
	fs := disk.New()
	d := openMember(t, fs, 1)
	archiveOf(t, d)
	failed := func(err error) { t.Error(err) }
	_, err := d.ArchiveFormat2(9, func(*store.Store) error {
		d.Discard(9, failed)
		fs.Inject(func(op disk.Op, name string) error {
			if op == disk.OpWrite && strings.Contains(name, copyPrefix) && strings.HasSuffix(name, ".sst") {
				return syscall.EIO
			}
			return nil
		})
		return nil
	}, failed)
	require.ErrorIs(t, err, syscall.EIO)
	require.EqualValues(t, 1, d.snapshots.stuck.Load())
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}

func TestReceive_ClosesTheStoreAfterAFailedSync(t *testing.T) {
	fs := disk.New()
	d := openMember(t, fs, 1)
	archive := archiveOf(t, d)
	var lock string // of the received store
	opened := false // the received store has flushed
	fs.Inject(func(op disk.Op, name string) error {
		if op == disk.OpCreate && path.Base(name) == "LOCK" {
			lock = name
		}
		if op == disk.OpSync && strings.HasSuffix(name, ".sst") && lock != "" {
			opened = true
		}
		if op == disk.OpSyncDir && opened && path.Clean("/"+name) == path.Clean("/"+d.directory.home) {
			return syscall.EIO
		}
		return nil
	})
	require.ErrorIs(t, d.Receive(9, 3, bytes.NewReader(archive)), syscall.EIO)
	fs.Inject(nil)

	require.NoError(t, fs.MkdirAll(path.Dir(lock), 0o700))
	held, err := fs.Lock(lock)
	require.NoError(t, err, "an open store holds its lock")
	require.NoError(t, errors.Join(held.Close(), d.Log.Close(), d.Close()))
}

func TestShared_WhileACopyExistsOrASnapshotArrives(t *testing.T) {
	from, to := openMember(t, disk.New(), 1), openMember(t, disk.New(), 2)
	require.False(t, from.options.Store.Shared())
	archive := archiveOf(t, from)
	require.True(t, from.options.Store.Shared())
	from.Discard(9, func(err error) { require.NoError(t, err) })
	require.False(t, from.options.Store.Shared())

	var meanwhile bool
	to.options.RoomToReceive = func(int64) error { meanwhile = to.options.Store.Shared(); return nil }
	require.NoError(t, to.Receive(9, 3, bytes.NewReader(archive)))
	require.True(t, meanwhile)
	require.False(t, to.options.Store.Shared())
	for _, d := range []*Data{from, to} {
		require.NoError(t, d.Log.Close())
		require.NoError(t, d.Close())
	}
}

func TestCopy_EndsWithItsContext(t *testing.T) {
	d := openMember(t, disk.New(), 1)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.Eventually(t, func() bool { // a small store may be verified before Copy notices the end
		c, err := d.Copy(ctx)
		if err == nil {
			err = c.Close()
		}
		return errors.Is(err, context.Canceled)
	}, time.Minute, time.Millisecond)
	require.False(t, d.shared(), "the copy is deleted")
	require.NoError(t, d.Log.Close())
	require.NoError(t, d.Close())
}

func TestReceive_RefusesAWrongOrDamagedArchive(t *testing.T) {
	d := openMember(t, disk.New(), 1)
	archive := archiveOf(t, d)
	const total, name = len(archiveMagic) + 4, len(archiveMagic) + 14 // offsets
	with := func(at int, b ...byte) []byte { return slices.Concat(archive[:at], b, archive[at+len(b):]) }
	lastSum := len(archive) - len(archiveMagic) - 1
	for _, c := range []struct {
		index, term uint64
		archive     []byte
		want        string
	}{
		{8, 3, archive, "announced as entry 8 of term 3"},
		{9, 2, archive, "announced as entry 9 of term 2"},
		{9, 3, with(lastSum, ^archive[lastSum]), "the sum of"},
		{9, 3, with(name, '.', '.', '/'), `a file "../`},
		{9, 3, with(total, binary.BigEndian.AppendUint64(nil, 1)...), "a file"},
		{9, 3, with(total, 1), "missing files"},
	} {
		require.ErrorContains(t, d.Receive(c.index, c.term, bytes.NewReader(c.archive)), c.want)
	}
	require.NoError(t, d.Receive(9, 3, bytes.NewReader(archive)))
	require.ErrorContains(t, d.Receive(9, 3, bytes.NewReader(archive)), "wait to be installed")
	d.Drop(9, 3, func(err error) { t.Error(err) })
	d.Identity.ClusterID++
	require.ErrorContains(t, d.Receive(9, 3, bytes.NewReader(archive)), "the snapshot is of cluster")
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}

// An error about a missing file would look like damage of the disk.
func TestArchive_EndsWhenItsCopyIsDiscarded(t *testing.T) {
	d := openMember(t, disk.New(), 1)
	archiveOf(t, d)
	r, err := d.Archive(9)
	require.NoError(t, err)
	defer r.Close()
	d.Discard(9, func(err error) { t.Error(err) })
	got, err := io.ReadAll(r)
	require.ErrorContains(t, err, "was discarded while it was read")
	require.Empty(t, got)
}
