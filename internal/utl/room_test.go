package utl

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"etcd.alt/internal/backup"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/peerurl"
	"etcd.alt/test/smalldisk"
)

func TestCommands_RefuseOnlyDataThatCannotFit(t *testing.T) {
	smalldisk.Run(t, 64, func(t *testing.T, disk string) {
		const mib = 1 << 20
		leave := func(free int64) { smalldisk.Resize(t, disk, smalldisk.Used(t, disk)+free) }
		refused := func(free int64, args ...string) {
			t.Helper()
			leave(free)
			used := smalldisk.Used(t, disk)
			_, errs := run(t, exitError, args...)
			require.Regexp(t, "not enough disk space in "+disk+`\S*: at least 2\d{6} bytes are needed, and \d+ are free\n$`, errs)
			require.Less(t, smalldisk.Used(t, disk), used+mib/8)
		}
		member, archive := filepath.Join(disk, "member"), t.TempDir()
		file := filepath.Join(archive, "base-0000000000000064-44-1000000.db")
		run(t, 0, "snapshot", "restore", snapshot(t), "--data-dir", member)
		withKeys(t, member, func(d *datadir.Data, keys *mvcc.Update) {
			keys.Put([]byte("large"), make([]byte, 2*mib), 0)
			keys.End()
			b, applied := d.Store().NewBatch(), d.Applied
			keys.Save(b)
			applied.Revision = keys.Revision()
			b.SetApplied(applied)
			require.NoError(t, b.Commit())
			s, err := backup.New(d.Store())
			require.NoError(t, err)
			out, err := os.Create(file)
			require.NoError(t, err)
			_, err = s.WriteTo(out)
			require.NoError(t, errors.Join(err, out.Close()))
		})

		restore := []string{"snapshot", "restore", "--data-dir", filepath.Join(disk, "restored")}
		refused(mib, append(restore, file)...)
		refused(mib, append(restore, "--archive", archive, "--revision=44")...)
		refused(3*mib, append(restore, "--archive", archive, "--revision=44")...) // only the replayed state fits

		refused(mib, "migrate", "--data-dir", member, "--to-upstream")
		leave(3 * mib)
		run(t, 0, "migrate", "--data-dir", member, "--to-upstream")
		refused(mib, "migrate", "--data-dir", member)
		leave(16 * mib) // the log needs room, too
		run(t, 0, "migrate", "--data-dir", member)

		// Free pages of the file need no room.
		db, err := bbolt.Open(file, 0o600, &bbolt.Options{NoSync: true})
		require.NoError(t, err)
		meta, key := []byte("meta"), []byte("ballast")
		require.NoError(t, db.Update(func(tx *bbolt.Tx) error { return tx.Bucket(meta).Put(key, make([]byte, 4*mib)) }))
		require.NoError(t, db.Update(func(tx *bbolt.Tx) error { return tx.Bucket(meta).Delete(key) }))
		require.NoError(t, db.Close())
		leave(3 * mib)
		run(t, 0, append(restore, file, "--skip-hash-check")...)
	})
}

func TestRestore_LeavesNothingOnAFullDisk(t *testing.T) {
	smalldisk.Run(t, 1, func(t *testing.T, disk string) {
		// A store that fails to open keeps files open, so the test needs a mount that it can detach.
		require.NoError(t, syscall.Mount("none", disk, "tmpfs", 0, "size=4k"))
		defer syscall.Unmount(disk, syscall.MNT_DETACH)
		_, errs := run(t, exitError, "snapshot", "restore", snapshot(t), "--data-dir", filepath.Join(disk, "data"))
		require.Contains(t, errs, syscall.ENOSPC.Error())
		require.NoDirExists(t, filepath.Join(disk, "data"))

		// Another process has made a file since the check of the flags.
		r := &restore{dataDir: filepath.Join(disk, "data"), advertised: "http://127.0.0.1:1", cluster: peerurl.Cluster{Name: "one", Initial: "one=http://127.0.0.1:1"}}
		require.NoError(t, r.check(t.Context()))
		foreign := filepath.Join(r.dataDir, "foreign")
		require.NoError(t, os.Mkdir(r.dataDir, 0o700))
		require.NoError(t, os.WriteFile(foreign, []byte("x"), 0o600))
		require.ErrorContains(t, r.make(nil), syscall.ENOSPC.Error())
		require.FileExists(t, foreign)
	})
}

func TestRestore_RemovesTheDirectoriesThatItHasMade(t *testing.T) {
	top := t.TempDir()
	run(t, exitError, "snapshot", "restore", "--archive", archiveAt43(t), "--revision=44",
		"--data-dir", filepath.Join(top, "new", "a", "data"), "--wal-dir", filepath.Join(top, "new", "b", "log"))
	left, err := os.ReadDir(top)
	require.NoError(t, err)
	require.Empty(t, left)
}
