//go:build unix

package datadir

import (
	"errors"
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/member"
	"etcd.alt/internal/wal"
)

func TestOpen_RefusesTheLogOfARunningMember(t *testing.T) {
	own, copied, log := t.TempDir(), t.TempDir(), t.TempDir()
	open := func(path string) (*Data, error) {
		return Open(Options{
			FS: vfs.Default, Path: path, Log: log, WAL: wal.Options{SegmentBytes: 1 << 20},
			Begin: NewCluster(1, []member.Member{{ID: 1, Name: "one", PeerURLs: []string{"http://127.0.0.1:1"}}}),
		})
	}
	run := func(path string, meanwhile func()) {
		d, err := open(path)
		require.NoError(t, err)
		meanwhile()
		require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
	}
	run(own, func() {})
	require.NoError(t, os.CopyFS(copied, os.DirFS(own)))
	run(own, func() {
		_, err := open(copied)
		require.ErrorIs(t, err, ErrInUse)
		require.ErrorContains(t, err, log)
	})
	run(copied, func() {})
}
