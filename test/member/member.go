package member

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"etcd.alt/api/etcdserverpb"
)

// Member is a process with a data directory of the test. Only one goroutine may use it, except
// for Dial.
type Member struct {
	t       testing.TB
	binary  string
	dir     string
	args    []string
	logFile string
	address string
	peer    string
	starter Starter

	cmd    *exec.Cmd     // nil while it does not run
	exited chan struct{} // closed when cmd has ended
	err    error         // the error of the process; set before exited is closed
}

// patience is how long a member may take to start serving. It is generous, to allow for a very busy machine.
const patience = 2 * time.Minute

// New builds etcd and returns a stopped member, like Of.
func New(t testing.TB) *Member {
	t.Helper()
	return Of(t, Build(t))
}

// Build builds etcd and returns its path.
func Build(t testing.TB) string {
	t.Helper()
	binary, err := BuildIn(t.TempDir())
	require.NoError(t, err)
	return binary
}

// BuildIn builds etcd in a directory and returns its path. It takes seconds, even if nothing
// has changed. The program has no symbols for debuggers, because they double the time of the linker.
func BuildIn(dir string) (binary string, err error) {
	binary = filepath.Join(dir, "etcd")
	out, err := exec.Command("go", "build", "-ldflags=-w", "-o", binary, "etcd.alt/cmd/etcd").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build etcd: %w: %s", err, out)
	}
	return binary, nil
}

// Of returns a stopped member that runs the given binary. It serves clients without TLS on a
// free port of 127.0.0.1. At the end of the test the process is killed.
func Of(t testing.TB, binary string) *Member {
	t.Helper()
	dir := t.TempDir()
	m := &Member{t: t, binary: binary, dir: filepath.Join(dir, "data"), logFile: filepath.Join(dir, "log"), address: FreeAddress(t), peer: FreeAddress(t), starter: StartPlain}
	t.Cleanup(func() {
		if m.cmd != nil {
			m.Kill()
		}
	})
	return m
}

// Args adds flags to the command line of every later Start or Launch. If a flag is repeated, the last
// value wins.
func (m *Member) Args(args ...string) { m.args = append(m.args, args...) }

// Use sets the binary for every later Start or Launch.
func (m *Member) Use(binary string) { m.binary = binary }

// Starter starts a process, and returns the function that waits for its end.
type Starter func(cmd *exec.Cmd) (wait func() error, err error)

// StartPlain is the default Starter. It reserves the parent thread until wait returns. Otherwise another goroutine could
// lock and end that thread, and the process would get the signal of SysProcAttr.Pdeathsig.
func StartPlain(cmd *exec.Cmd) (wait func() error, err error) {
	started, ended := make(chan error), make(chan struct{})
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if started <- err; err == nil {
			<-ended
		}
	}()
	return func() error {
		defer close(ended)
		return cmd.Wait()
	}, <-started
}

// UseStarter sets the Starter for every later Start or Launch.
func (m *Member) UseStarter(s Starter) { m.starter = s }

// DataDir returns the data directory.
func (m *Member) DataDir() string { return m.dir }

// Address returns the address for clients without TLS, as host:port.
func (m *Member) Address() string { return m.address }

// PID returns the ID of the running process.
func (m *Member) PID() int { return m.cmd.Process.Pid }

// Start starts the process and returns when it serves.
func (m *Member) Start() {
	m.t.Helper()
	m.Launch()
	conn := m.Dial()
	defer conn.Close()
	ctx, cancel := context.WithTimeout(m.t.Context(), patience)
	defer cancel()
	read := func() error {
		return conn.Invoke(ctx, "/etcdserverpb.KV/Range", &etcdserverpb.RangeRequest{Key: []byte("x")}, &etcdserverpb.RangeResponse{}, grpc.WaitForReady(true))
	}
	err := read()
	for status.Code(err) == codes.Unavailable && ctx.Err() == nil { // the member may wait for others
		time.Sleep(50 * time.Millisecond)
		err = read()
	}
	require.NoError(m.t, err, "the member does not serve; its log:\n%s", m.Log())
}

// Launch starts the process and returns at once. Use it for a member that cannot serve until others
// have started.
func (m *Member) Launch() {
	m.t.Helper()
	url := "http://" + m.address
	log, err := os.OpenFile(m.logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(m.t, err)
	defer log.Close()
	args := append([]string{"--data-dir", m.dir, "--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", "http://" + m.peer}, m.args...)
	cmd := exec.Command(m.binary, args...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	wait, err := m.starter(cmd)
	require.NoError(m.t, err)
	exited := make(chan struct{})
	m.cmd, m.exited = cmd, exited
	go func() {
		m.err = wait()
		close(exited)
	}()
}

// Exited returns a channel that is closed when the process of the last Start or Launch has
// ended.
func (m *Member) Exited() <-chan struct{} { return m.exited }

// Err returns the error of the process, nil after a normal exit. It must be called only after Exited
// is closed.
func (m *Member) Err() error { return m.err }

// Pause suspends the process until Resume.
func (m *Member) Pause() {
	m.t.Helper()
	require.NoError(m.t, m.cmd.Process.Signal(syscall.SIGSTOP))
}

// Resume continues a suspended process.
func (m *Member) Resume() {
	m.t.Helper()
	require.NoError(m.t, m.cmd.Process.Signal(syscall.SIGCONT))
}

// Dial returns a connection, which the caller closes. It reconnects quickly after the member restarts.
func (m *Member) Dial() *grpc.ClientConn {
	m.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+m.address,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1, MaxDelay: 10 * time.Millisecond}, MinConnectTimeout: time.Second}))
	require.NoError(m.t, err)
	return conn
}

// Kill kills the process with SIGKILL.
func (m *Member) Kill() {
	_ = m.cmd.Process.Kill() // it may have ended by itself
	<-m.exited
	m.cmd = nil
}

// Stop stops the process with SIGTERM. The test fails unless the exit status is 0.
func (m *Member) Stop() {
	m.t.Helper()
	m.Terminate()
	require.NoError(m.t, m.err, "the member's log:\n%s", m.Log())
}

// Terminate stops the process with SIGTERM, whatever its exit status is. Upstream's etcd ends itself with that signal.
func (m *Member) Terminate() {
	m.t.Helper()
	require.NoError(m.t, m.cmd.Process.Signal(syscall.SIGTERM))
	<-m.exited
	m.cmd = nil // the process has ended, so the cleanup must not kill it
}

// Log returns the output of all runs of the process so far.
func (m *Member) Log() string {
	text, err := os.ReadFile(m.logFile)
	if err != nil {
		return err.Error()
	}
	return string(text)
}
