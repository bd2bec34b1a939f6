package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/member"
	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

// An operator has moved a part of the data to another disk. A relative link to it would dangle in the new layout.
func TestOpen_KeepsTheLinksOfAReleasedDirectoryValid(t *testing.T) {
	for _, linked := range []string{releasedLog, firstStore} {
		t.Run(linked, func(t *testing.T) {
			t.Chdir(t.TempDir())
			o := Options{
				FS: vfs.Default, Path: "data", WAL: wal.Options{Salt: 1, SegmentBytes: 16 << 10},
				Begin: NewCluster(1, []member.Member{{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}}}),
			}
			d, err := Open(o)
			require.NoError(t, err)
			require.NoError(t, d.Log.Append(wal.Batch{HardState: &raftpb.HardState{Term: new(uint64(7)), Commit: new(uint64(1))}}))
			require.NoError(t, errors.Join(d.Log.Sync(), d.Log.Close(), d.Close()))
			for now, released := range map[string]string{firstStore: firstStore, logDir: releasedLog} {
				require.NoError(t, os.Rename(filepath.Join("data", homeDir, now), filepath.Join("data", released)))
			}
			require.NoError(t, os.WriteFile(filepath.Join("data", currentFile), []byte(firstStore+"\n"), 0o600))
			link := filepath.Join("data", linked)
			require.NoError(t, errors.Join(os.RemoveAll(filepath.Join("data", homeDir)), os.Rename(link, "ssd"), os.Symlink("../ssd", link)))

			if linked == firstStore {
				_, err := Open(o)
				require.ErrorContains(t, err, link+" is a relative symbolic link")
				require.NoDirExists(t, filepath.Join("data", homeDir), "the released version can still open the data")
				target, err := filepath.Abs("ssd")
				require.NoError(t, errors.Join(err, os.Remove(link), os.Symlink(target, link)))
			}
			for range 2 {
				d, err := Open(o)
				require.NoError(t, err)
				require.EqualValues(t, 7, d.Recovered.HardState.GetTerm())
				require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
			}
		})
	}
}

// A first start of the first release was interrupted, and the next start fails at any call. The start after that succeeds.
func TestOpen_EndOfAReleasedBootstrapFailsAnywhere(t *testing.T) {
	for log, flag := range map[string]string{"data/" + releasedLog: "", "elsewhere": "elsewhere"} {
		interrupted := disk.New()
		old := &directory{fs: interrupted, home: "data"}
		require.NoError(t, errors.Join(interrupted.MkdirAll(old.file(firstStore), 0o700), old.syncAncestors(old.home)))
		require.NoError(t, old.write(old.file(bootstrappingFile), log+"\n"))
		require.NoError(t, old.write(old.file(firstStore+"/file"), "content"))
		require.NoError(t, makeLog(wal.Options{FS: interrupted, Dir: log, Salt: 1, SegmentBytes: 16 << 10}, nil))
		open := func(fs *disk.FS) (*Data, error) {
			o := faultyOptions(fs, 1)
			o.Log = flag
			return Open(o)
		}
		for calls, failed := 0, true; failed; calls++ {
			fs := interrupted.KillImage()
			hit := failFrom(fs, calls, true)
			d, err := open(fs)
			failed = hit()
			if err == nil {
				require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
			}
			lives(fs, calls, func(fs *disk.FS) {
				d, err := open(fs)
				require.NoError(t, err, "log in %s, after %d calls", log, calls)
				require.Len(t, d.Recovered.Entries, 2, "log in %s, after %d calls", log, calls)
				require.NoError(t, errors.Join(d.Log.Close(), d.Close()))
			})
		}
	}
}
