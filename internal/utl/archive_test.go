package utl

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/archive"
)

func TestArchive_ListsThoseOfSeveralMembers(t *testing.T) {
	dir, data := t.TempDir(), filepath.Join(t.TempDir(), "data")
	restore := func() string {
		_, errs := run(t, exitError, "snapshot", "restore", "--archive", dir, "--revision", "43", "--data-dir", data)
		return errs
	}
	require.Contains(t, restore(), "is empty")
	for _, file := range []string{"aa/base-0000000000000064-50-2000000.db", "aa/base-0000000000000003-43-1000000.db", "aa/base-0000000000000002-42-900000.db.part", "bb/entries-0000000000000001.log"} {
		path := filepath.Join(dir, file)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, nil, 0o600))
	}
	require.Contains(t, restore(), "name one of them\n  "+dir+"/aa, since 1970-01-12T13:46:40Z, last snapshot 1970-01-24T03:33:20Z\n  "+dir+"/bb\n")
	require.NoDirExists(t, data)
}

// The archive ends at 10:00, and the member restarts at 12:00 with two more deletes in its log.
func TestArchive_WarnsOfUnknownTimes(t *testing.T) {
	dir, ten := t.TempDir(), time.Date(2026, 1, 31, 10, 0, 0, 0, time.UTC)
	base := func(index uint64) string {
		return filepath.Join(dir, fmt.Sprintf("base-%016x-43-%d.db", index, ten.Unix()))
	}
	require.NoError(t, os.Rename(snapshot(t), base(1)))
	state, err := archive.Restore(vfs.Default, dir, archive.Moment{Revision: 43}, filepath.Join(t.TempDir(), "scratch"), io.Discard)
	require.NoError(t, err)
	require.NoError(t, os.Rename(base(1), base(state.Index)))

	var log []*raftpb.Entry
	for i, key := range []string{"a/1", "a/2"} { // the snapshot has authentication, and an alarm that refuses puts
		data, err := (&etcdserverpb.InternalRaftRequest{
			Header:      &etcdserverpb.RequestHeader{Username: "root", AuthRevision: 25},
			DeleteRange: &etcdserverpb.DeleteRangeRequest{Key: []byte(key)},
		}).MarshalVT()
		require.NoError(t, err)
		log = append(log, &raftpb.Entry{Index: new(state.Index + 1 + uint64(i)), Data: data})
	}
	w := archive.NewWriter(archive.Options{
		FS: vfs.Default, Dir: dir, Logger: zap.NewNop(), Now: func() time.Time { return ten.Add(2 * time.Hour) },
	}, log, state.Index+2)
	require.NoError(t, w.Write())
	w.Close()

	restore := func(moment string) string {
		_, errs := run(t, 0, "snapshot", "restore", "--archive", dir, moment, "--data-dir", filepath.Join(t.TempDir(), "data"))
		return errs
	}
	errs := restore("--time=2026-01-31T11:00:00Z")
	require.Contains(t, errs, "the restored state may lack changes")
	require.Contains(t, errs, `"from-time":"2026-01-31T10:00:00Z","to-time":"2026-01-31T12:00:00Z","from-revision":44,"to-revision":45`)
	require.NotContains(t, restore("--time=2026-01-31T12:00:00Z"), "may lack")
	require.NotContains(t, restore("--revision=44"), "may lack")
}
