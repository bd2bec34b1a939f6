package ctl

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"etcd.alt/test/member"
	"etcd.alt/test/smalldisk"
)

// A backup has no time limit, but it must not wait for a member that is gone.
func TestSnapshotSave_EndsWithoutAMember(t *testing.T) {
	gone := listen(t)
	asked := make(chan struct{})
	report := sync.OnceFunc(func() { close(asked) })
	s := fakeMember(t, func(string) (proto.Message, error) { // it ends before the first part
		report()
		return nil, status.Error(codes.Unavailable, "stopping")
	}, gone)
	go func() {
		<-asked
		s.Stop()
	}()
	for name, address := range map[string]string{"never there": member.FreeAddress(t), "gone": gone.Addr().String()} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			run := &tool{stdout: io.Discard, stderr: io.Discard, log: zap.NewNop(), global: globalFlags{
				endpoints: []string{address}, format: "simple", insecureTransport: true, dialTimeout: time.Second, commandTimeout: time.Second,
			}}
			path := filepath.Join(t.TempDir(), "backup.db")
			err := run.saveSnapshot(ctx, path)
			require.ErrorContains(t, err, "no connection to "+address)
			require.NoError(t, ctx.Err())
			require.Equal(t, exitInterrupted, run.report(err))
			require.NoFileExists(t, path)
		})
	}
}

// Two backups may run at the same time, for example if one takes longer than the time between two. The file
// has the name only when it is complete.
func TestSnapshotSave_TwiceToTheSameFile(t *testing.T) {
	run := &tool{stdout: io.Discard, stderr: io.Discard}
	path := filepath.Join(t.TempDir(), "backup.db")
	save := func() (parts io.WriteCloser, ended chan error) {
		r, w := io.Pipe()
		ended = make(chan error, 1)
		go func() { ended <- run.writeWhole(path, r, 0) }()
		return w, ended
	}
	write := func(w io.Writer, text string) {
		_, err := io.WriteString(w, text)
		require.NoError(t, err)
	}
	first, firstEnded := save()
	write(first, "first")
	second, secondEnded := save()
	write(second, "half")
	require.NoError(t, first.Close())
	require.ErrorContains(t, <-firstEnded, "another process")
	require.NoFileExists(t, path)
	write(second, " whole")
	require.NoError(t, second.Close())
	require.NoError(t, <-secondEnded)
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "half whole", string(content))
	names, err := os.ReadDir(filepath.Dir(path))
	require.NoError(t, err)
	require.Len(t, names, 1)
}

func TestSnapshotSave_RefusesAFileThatCannotFit(t *testing.T) {
	smalldisk.Run(t, 1, func(t *testing.T, disk string) {
		run := &tool{stdout: io.Discard, stderr: io.Discard}
		path := filepath.Join(disk, "backup.db")
		save := func(size int64) error { return run.writeWhole(path, bytes.NewReader(make([]byte, size)), size) }
		require.EqualError(t, save(1<<20+1), "not enough disk space in "+disk+": at least 1048577 bytes are needed, and 1048576 are free")
		require.NoFileExists(t, path+".part")
		// The file of a killed backup is deleted first.
		require.NoError(t, os.WriteFile(path+".part", make([]byte, 1<<20), 0o600))
		require.NoError(t, save(1<<20))
	})
}

func TestSnapshotSave_ReplacesNoPipe(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	require.ErrorContains(t, new(tool).saveSnapshot(t.Context(), path), "it is not a regular file")
}

func TestSnapshotSave_ReplacesNoLinkToStdout(t *testing.T) {
	stdout, err := os.Create(filepath.Join(t.TempDir(), "backup.db"))
	require.NoError(t, err)
	defer stdout.Close()
	link := filepath.Join(t.TempDir(), "stdout")
	require.NoError(t, os.Symlink(stdout.Name(), link))
	require.ErrorContains(t, (&tool{stdout: stdout}).saveSnapshot(t.Context(), link), "cannot be written to stdout")
	require.ErrorContains(t, (&tool{stderr: stdout}).saveSnapshot(t.Context(), link), "or stderr")
}
