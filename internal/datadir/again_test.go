package datadir

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/member"
	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

// Take returns a received store, and Switch puts it in force later. In between, the same
// snapshot may arrive again, because the answer to the first one was lost. It must not
// delete the directory of the store that Take has returned.
func TestASecondCopyOfTheSameEntryDuringASwitch(t *testing.T) {
	fs := disk.New()
	self := member.Member{ID: 7, PeerURLs: []string{"http://127.0.0.1:1"}}
	d, err := Open(Options{FS: fs, Path: "a", Log: "a/log", WAL: wal.Options{Salt: 1, SegmentBytes: 1 << 20},
		Store: store.Options{DisableAutomaticCompactions: true}, Begin: NewCluster(7, []member.Member{self})})
	require.NoError(t, err)
	b := d.Store().NewBatch()
	b.SetApplied(store.Applied{Index: 5, Term: 2, Revision: 1})
	require.NoError(t, b.Commit())
	post := func() error {
		a, err := d.Checkpoint()
		require.NoError(t, err)
		r, err := d.Archive(a.Index)
		require.NoError(t, err)
		defer r.Close()
		return d.Receive(a.Index, a.Term, r)
	}
	require.NoError(t, post())
	taken, err := d.Take(5, 2)
	require.NoError(t, err)
	in := taken.in
	tables := func() []string { // the engine deletes old files of other kinds in its own time
		names, err := fs.List("a/member/" + in.name)
		require.NoError(t, err)
		return slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".sst") })
	}
	before := tables()
	require.NotEmpty(t, before)
	err = post()
	t.Log(err)
	require.Equal(t, before, tables(), "the files of the store that comes into force")
}
