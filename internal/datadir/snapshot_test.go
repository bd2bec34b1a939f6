package datadir

import (
	"bytes"
	"errors"
	"io"
	"testing"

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

// A snapshot is in force already, and arrives again, because its sender has got
// no answer. The store stays as it is.
func TestASnapshotThatIsInForceComesAgain(t *testing.T) {
	from, fs := openMember(t, disk.New(), 1), disk.New()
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

	to := openMember(t, fs, 2)
	require.NoError(t, to.Receive(9, 3, bytes.NewReader(archive)))
	in, err := to.Take(9, 3)
	require.NoError(t, err)
	old, err := to.Switch(in)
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
