package ctl

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"etcd.alt/client"
)

// fullDisk is a writer that always fails.
type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestUserGet_FailsIfTheDetailsCannotBeWritten(t *testing.T) {
	at := listen(t)
	fakeMember(t, func(string) (proto.Message, error) { return &client.AuthUserGetResponse{Header: header(1)}, nil }, at)
	var bad bytes.Buffer
	args := []string{"--endpoints", at.Addr().String(), "--command-timeout=1m", "user", "get", "alice", "--detail"}
	require.Equal(t, exitError, Main(args, nil, bytes.NewReader(nil), fullDisk{}, &bad))
	require.Contains(t, bad.String(), syscall.ENOSPC.Error())
}

func TestCheck_FailsIfTheResultCannotBeWritten(t *testing.T) {
	run := &tool{stdout: fullDisk{}, stderr: fullDisk{}, global: globalFlags{insecureTransport: true, commandTimeout: time.Minute}}
	assert.ErrorIs(t, run.judge(measured{puts: 150, took: time.Second}, 150), syscall.ENOSPC)

	at := listen(t)
	metrics := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "process_resident_memory_bytes 1")
	})}
	go metrics.Serve(at)
	defer metrics.Close()
	c, err := client.New(t.Context(), client.Config{Endpoints: []string{at.Addr().String()}})
	require.NoError(t, err)
	defer c.Close()
	assert.ErrorIs(t, run.checkScale(t.Context(), c, workload{}, "check/"), syscall.ENOSPC)
}

func TestCheck_FailsIfTheMemberHasRestarted(t *testing.T) {
	var out bytes.Buffer
	run := &tool{stdout: &out, stderr: &out, global: globalFlags{insecureTransport: true, commandTimeout: time.Minute}}
	at := listen(t)
	var started atomic.Int64
	metrics := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "process_resident_memory_bytes 1\n# TYPE process_start_time_seconds gauge\nprocess_start_time_seconds", started.Add(100))
	})}
	go metrics.Serve(at)
	defer metrics.Close()
	c, err := client.New(t.Context(), client.Config{Endpoints: []string{at.Addr().String()}})
	require.NoError(t, err)
	defer c.Close()
	require.Error(t, run.checkScale(t.Context(), c, workload{}, "check/"))
	require.Contains(t, out.String(), "FAIL: the member has restarted")
}

func TestOutput_ASignalEndsABlockedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, signal := context.WithCancel(t.Context())
		unread, pipe := io.Pipe()
		defer unread.Close()
		time.AfterFunc(time.Hour, signal)
		began := time.Now()
		blocked := &abandonable{ctx: ctx, to: pipe}
		for range 3 {
			_, err := fmt.Fprint(blocked, "a")
			require.ErrorIs(t, err, errInterrupted)
		}
		require.Equal(t, time.Hour+outputGrace, time.Since(began))

		var last bytes.Buffer
		_, err := fmt.Fprint(&abandonable{ctx: ctx, to: &last}, "Error")
		require.NoError(t, err)
		require.Equal(t, "Error", last.String())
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
}
