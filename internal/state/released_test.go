package state

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// requireReleased checks the content that all fixtures have in common.
func requireReleased(t *testing.T, got string, how ...any) {
	t.Helper()
	require.Contains(t, got, "revision 46", how...)
	require.Contains(t, got, "again", how...)
	require.Contains(t, got, "word", how...)
	require.Equal(t, 38, strings.Count(got[:strings.Index(got, "word")], "key-")+1, how...)
	require.Contains(t, got, "value 39 ", how...)
}

func TestOpen_ReleasedDirectoryIsMoved(t *testing.T) {
	for _, name := range []string{"stopped", "killed"} {
		for _, log := range []string{"", "data/log", "elsewhere"} {
			fs := released(t, name)
			if log == "elsewhere" {
				require.NoError(t, fs.Rename("data/log", log))
			}
			s, err := start(fs, log)
			require.NoError(t, err, "%s %s", name, log)
			first, err := content(s)
			require.NoError(t, err)
			requireReleased(t, first, "%s %s", name, log)
			require.NoError(t, stop(s))
			names, err := fs.List("data")
			require.NoError(t, err)
			if log == "data/log" {
				require.ElementsMatch(t, []string{"lock", "member", "log"}, names)
			} else {
				require.ElementsMatch(t, []string{"lock", "member"}, names)
			}
			marks, err := fs.List("data/member/wal")
			require.NoError(t, err)
			require.Len(t, marks, 1, "a file that stops upstream's etcd")
			require.True(t, strings.HasSuffix(marks[0], ".wal"))

			s, err = start(fs, log)
			require.NoError(t, err, "%s %s", name, log)
			again, err := content(s)
			require.NoError(t, err)
			require.Equal(t, first, again)
			require.NoError(t, stop(s))
		}
	}
}

// atomic is a power cut that keeps the changes of names in all directories, or in
// none, like a file system with a journal.
type atomic struct {
	disk.Crash
	keep bool
}

func (a atomic) Names(_ string, n int) int {
	if a.keep {
		return n
	}
	return 0
}

// The power is cut before each call of the disk while the directory is moved.
func TestOpen_PowerCutWhileReleasedDirectoryIsMoved(t *testing.T) {
	var want string
	cuts := 0
	for at := 1; ; at++ {
		fs := released(t, "killed")
		calls, moved := 0, false
		fs.Inject(func(op disk.Op, path string) error {
			moved = moved || op == disk.OpOpen && strings.HasPrefix(path, "data/member/store-1/")
			if op == disk.OpRead || op == disk.OpOpen || moved {
				return nil
			}
			if calls++; calls >= at {
				return errors.New("the power is gone")
			}
			return nil
		})
		s, err := start(fs, "")
		if err == nil {
			want, err = content(s)
			require.NoError(t, err)
			requireReleased(t, want)
			require.NoError(t, stop(s))
			break
		}
		cuts++
		fs.Inject(nil)
		for _, keep := range []bool{true, false} {
			for _, how := range []disk.Crash{disk.LoseAll{}, disk.KeepAll{}, disk.Random(uint64(at))} {
				after := fs.CrashImage(atomic{how, keep})
				s, err := start(after, "")
				require.NoError(t, err, "cut at call %d, names kept: %v", at, keep)
				got, err := content(s)
				require.NoError(t, err)
				requireReleased(t, got, "cut at call %d, names kept: %v", at, keep)
				require.NoError(t, stop(s))
			}
		}
	}
	require.Greater(t, cuts, 12, "the move has as many steps")
}

func TestOpen_RefusesDataOfUpstream(t *testing.T) {
	upstream := func(fs *disk.FS) {
		require.NoError(t, fs.MkdirAll("data/member/wal", 0o700))
		require.NoError(t, fs.MkdirAll("data/member/snap", 0o700))
		require.NoError(t, fs.WriteFile("data/member/wal/0000000000000000-0000000000000000.wal", []byte("x")))
		require.NoError(t, fs.WriteFile("data/member/snap/db", []byte("x")))
	}
	fs := disk.New()
	upstream(fs)
	_, err := start(fs, "")
	require.ErrorContains(t, err, "holds data of upstream etcd (member/)")
	require.ErrorContains(t, err, "etcdutl migrate --data-dir data")

	fs = released(t, "stopped")
	upstream(fs)
	_, err = start(fs, "")
	require.ErrorContains(t, err, "holds data of this program (current, store-*, log/) and, in member/, a cluster of upstream etcd")
	require.ErrorContains(t, err, "move member/ away to go on with the data of this program")
	require.NoError(t, fs.RemoveAll("data/member"))
	s, err := start(fs, "")
	require.NoError(t, err)
	require.NoError(t, stop(s))

	// Upstream's etcd was started there, and has refused the log.
	require.NoError(t, fs.MkdirAll("data/member/snap", 0o700))
	require.NoError(t, fs.WriteFile("data/member/snap/db", []byte("x")))
	s, err = start(fs, "")
	require.NoError(t, err)
	require.Len(t, s.Data.Warnings(), 1)
	require.Contains(t, s.Data.Warnings()[0], "member/snap can be deleted")
	require.NoError(t, stop(s))

	// A backup of upstream's directory was copied over this one.
	upstream(fs)
	_, err = start(fs, "")
	require.ErrorContains(t, err, "either may be newer")
}

func TestOpen_RefusesDataInBothLayouts(t *testing.T) {
	fs, backup := released(t, "stopped"), released(t, "stopped")
	s, err := start(fs, "")
	require.NoError(t, err)
	require.NoError(t, stop(s))
	pointer, err := backup.ReadFile("data/current")
	require.NoError(t, err)
	require.NoError(t, fs.WriteFile("data/current", pointer))
	require.NoError(t, fs.MkdirAll("data/store-1", 0o700))
	_, err = start(fs, "")
	require.ErrorContains(t, err, "holds data of this program twice")
	require.NoError(t, fs.Remove("data/current"))
	require.NoError(t, fs.Remove("data/store-1"))
	s, err = start(fs, "")
	require.NoError(t, err, "nothing was changed")
	require.NoError(t, stop(s))
}
