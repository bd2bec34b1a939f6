package ctl

import (
	"bytes"
	"fmt"
	"net/http"
	"sync/atomic"
	"syscall"
	"testing"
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
