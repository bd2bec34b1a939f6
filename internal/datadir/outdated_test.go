package datadir

import (
	"bytes"
	"errors"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

// refusal returns the error of a start.
func refusal(t *testing.T, fs *disk.FS) error {
	t.Helper()
	_, err := Open(Options{FS: fs, Path: "data", Log: "data/log", Store: store.Options{DisableAutomaticCompactions: true}})
	require.Error(t, err)
	return err
}

// requireApplied starts the member, and checks its applied index.
func requireApplied(t *testing.T, fs *disk.FS, index uint64) {
	t.Helper()
	d := openMember(t, fs, 2)
	require.Equal(t, index, d.Applied.Index)
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
}

func TestOpen_WithAnOutdatedManifestDeletesNoTable(t *testing.T) {
	fs := disk.New()
	d := openMember(t, fs, 2)
	setApplied(t, d, 1, 1)
	engine, err := pebble.Peek(d.Store().Dir(), fs)
	require.NoError(t, err)
	manifest := engine.ManifestFilename
	older, err := fs.ReadFile(manifest)
	require.NoError(t, err)
	setApplied(t, d, 9, 3)
	require.NoError(t, d.Log.Reset(wal.Position{Index: 9, Term: 3}))
	fs = cutPower(t, d, fs)
	right, err := fs.ReadFile(manifest)
	require.NoError(t, err)

	for want, content := range map[string][]byte{
		"MANIFEST may be outdated": older,
		manifest + " is damaged":   right[:len(right)-3],
	} {
		require.NoError(t, fs.WriteFile(manifest, content))
		require.ErrorContains(t, refusal(t, fs), want)
	}
	require.NoError(t, fs.WriteFile(manifest, right))
	requireApplied(t, fs, 9)
}

func TestOpen_WithAnOutdatedPointerDeletesNoStore(t *testing.T) {
	const pointer = "data/member/current"
	from := openMember(t, disk.New(), 1)
	archive := archiveOf(t, from)
	require.NoError(t, errors.Join(from.Log.Close(), from.Close()))
	for want, oldStays := range map[string]bool{"which does not exist": false, "may be outdated": true} {
		fs := disk.New()
		d := openMember(t, fs, 2)
		older, err := fs.ReadFile(pointer)
		require.NoError(t, err)
		require.NoError(t, d.Receive(9, 3, bytes.NewReader(archive)))
		received, err := d.Take(9, 3)
		require.NoError(t, err)
		old, err := d.Switch(received, nil)
		require.NoError(t, err)
		require.NoError(t, d.Log.Reset(wal.Position{Index: 9, Term: 3}))
		if oldStays {
			require.NoError(t, old.Close())
		} else {
			d.Retire(old, func(err error) { require.NoError(t, err) })
		}
		require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
		right, err := fs.ReadFile(pointer)
		require.NoError(t, err)

		require.NoError(t, fs.WriteFile(pointer, older))
		err = refusal(t, fs)
		require.ErrorContains(t, err, pointer)
		require.ErrorContains(t, err, want)
		require.NoError(t, fs.WriteFile(pointer, right))
		requireApplied(t, fs, 9)
	}
}

// The header of the only segment says that it begins after entry 12, but the segment overwrites the entries from 7 on.
func TestOpen_AcceptsAStoreWithinOverwrittenEntries(t *testing.T) {
	fs := disk.New()
	d := openMember(t, fs, 2)
	for _, part := range []struct{ first, last, term, commit uint64 }{{3, 12, 2, 6}, {7, 14, 3, 14}} {
		b := wal.Batch{HardState: &raftpb.HardState{Term: &part.term, Commit: &part.commit}}
		for index := part.first; index <= part.last; index++ {
			b.Entries = append(b.Entries, &raftpb.Entry{Index: new(index), Term: &part.term, Data: make([]byte, 1400)})
		}
		require.NoError(t, errors.Join(d.Log.Append(b), d.Log.Sync()))
	}
	require.NoError(t, d.Log.Release(14))
	setApplied(t, d, 9, 3) // as Replace does with the state of a member that lags
	begins, err := wal.Beginning(wal.Options{FS: fs, Dir: "data/log", ClusterID: d.Identity.ClusterID, MemberID: d.Identity.MemberID})
	require.NoError(t, err)
	require.EqualValues(t, 12, begins)
	requireApplied(t, cutPower(t, d, fs), 9)
}

func TestOpen_NamesAMissingMarker(t *testing.T) {
	whole := disk.New()
	d := openMember(t, whole, 2)
	dir := d.Store().Dir()
	require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
	names, err := whole.List(dir)
	require.NoError(t, err)
	for _, marker := range []string{"marker.manifest.", "marker.format-version."} {
		fs := whole.KillImage()
		for _, name := range names {
			if strings.HasPrefix(name, marker) {
				require.NoError(t, fs.Remove(path.Join(dir, name)))
			}
		}
		require.ErrorContains(t, refusal(t, fs), marker+"* is missing")
	}
}

func TestOpen_NamesAManifestThatListsAMissingTable(t *testing.T) {
	fs := disk.New()
	d := openMember(t, fs, 2)
	setApplied(t, d, 1, 1)
	dir := d.Store().Dir()
	engine, err := pebble.Peek(dir, fs)
	require.NoError(t, err)
	fs = cutPower(t, d, fs)
	names, err := fs.List(dir)
	require.NoError(t, err)
	table := names[slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, ".sst") })]
	require.NoError(t, fs.Remove(path.Join(dir, table)))
	err = refusal(t, fs)
	require.ErrorContains(t, err, strings.TrimSuffix(table, ".sst"))
	require.ErrorContains(t, err, engine.ManifestFilename+" is outdated")
}
