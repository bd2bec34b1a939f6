package server

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/member"
)

// processArgs has the arguments of a member that is a process of its own.
const processArgs = "MEMBER_ARGS"

// TestProcess is the process that the other tests here run.
func TestProcess(t *testing.T) {
	args, ok := os.LookupEnv(processArgs)
	if !ok {
		t.Skip("no arguments are given")
	}
	os.Exit(Main(strings.Fields(args), os.Environ(), os.Stdout, os.Stderr))
}

// A member may wait for a disk or a pipe when it starts. The second signal ends it.
func TestMain_TwoSignalsEndAMemberThatStarts(t *testing.T) {
	t.Parallel()
	pipe := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(pipe, 0o600))
	cmd := exec.Command(os.Args[0], "-test.run=^TestProcess$")
	cmd.Env = append(os.Environ(), processArgs+"=--data-dir="+t.TempDir()+" --cert-file="+pipe+" --key-file="+pipe+
		" --listen-client-urls=https://"+member.FreeAddress(t)+" --advertise-client-urls=https://127.0.0.1:1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	log, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	_, err = log.Read(make([]byte, 1)) // the line that it starts
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for range 300 { // signals count as one until the process looks at them
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have ended
		select {
		case <-ended:
			return
		case <-time.After(200 * time.Millisecond):
		}
	}
	require.NoError(t, cmd.Process.Kill())
	<-ended
	require.Fail(t, "the member does not end")
}

// logOf runs a member until it ends with status 0. It calls see with each line of the log, and returns the
// last one.
func logOf(t *testing.T, args string, see func(line string, p *os.Process)) (last string) {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^TestProcess$")
	cmd.Env = append(os.Environ(), processArgs+"=--data-dir="+t.TempDir()+" --listen-client-urls=http://"+member.FreeAddress(t)+" --advertise-client-urls=http://127.0.0.1:1 "+args)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	log, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	for lines := bufio.NewScanner(log); lines.Scan(); {
		last = lines.Text()
		see(last, cmd.Process)
	}
	require.NoError(t, cmd.Wait(), last)
	return last
}

// The log of a member that waits for others has the reason of its end.
func TestMain_SignalDuringTheStart(t *testing.T) {
	t.Parallel()
	own := "http://" + member.FreeAddress(t)
	last := logOf(t, "--listen-peer-urls="+own+" --initial-advertise-peer-urls="+own+" --initial-cluster=default="+own+",other=http://"+member.FreeAddress(t), func(line string, p *os.Process) {
		if strings.Contains(line, "starting an etcd server") {
			require.NoError(t, p.Signal(syscall.SIGTERM))
		}
	})
	require.Contains(t, last, `"msg":"stopped before clients were served","error":"terminated signal received"`)
}

// A signal that comes twice at once does not cut the stop short.
func TestMain_SignalToTheProcessAndToItsGroup(t *testing.T) {
	t.Parallel()
	address := member.FreeAddress(t)
	last := logOf(t, "--listen-peer-urls=http://"+member.FreeAddress(t)+" --listen-client-urls=http://"+address, func(line string, p *os.Process) {
		if !strings.Contains(line, "ready to serve client requests") {
			return
		}
		end := beginCall(t, address)
		for began := time.Now(); time.Since(began) < 100*time.Millisecond; time.Sleep(time.Millisecond) {
			_ = p.Signal(syscall.SIGTERM) // the member stays until the end of the call
		}
		end()
	})
	require.Contains(t, last, `"msg":"stopped"`)
}

func TestMain_ServesAndStopsWhileTheLogIsNotRead(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	url := "http://" + member.FreeAddress(t)
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestProcess$")
	cmd.Env = append(os.Environ(), processArgs+"=--data-dir="+t.TempDir()+" --listen-peer-urls=http://"+member.FreeAddress(t)+
		" --listen-client-urls="+url+" --advertise-client-urls="+url)
	cmd.SysProcAttr, cmd.Stderr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}, member.FullPipe(t)
	require.NoError(t, cmd.Start())
	served := func(method, body string) bool {
		res, err := http.Post(url+"/v3/kv/"+method, "application/json", strings.NewReader(body))
		return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK
	}
	require.Eventually(t, func() bool { return served("put", `{"key":"YQ=="}`) }, time.Minute, 10*time.Millisecond)
	require.True(t, served("compaction", `{"revision":2,"physical":true}`), "the raft loop logs the end of a compaction")
	require.True(t, served("put", `{"key":"YQ=="}`))
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(t, cmd.Wait())
}

func TestMain_RunsAMemberWithItsSettings(t *testing.T) {
	t.Parallel()
	isRoot := os.Getuid() == 0 // another user may not lock memory
	dir := t.TempDir()
	log := filepath.Join(dir, "log", "etcd.log")
	require.NoError(t, os.Mkdir(filepath.Dir(log), 0o700))
	old := bytes.Repeat([]byte("{}\n"), 1<<20/3) // as much as a file may have
	require.NoError(t, os.WriteFile(log, old, 0o600))
	ready, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: "@" + filepath.Base(dir) + t.Name(), Net: "unixgram"})
	require.NoError(t, err)
	defer ready.Close()

	url := "http://" + member.FreeAddress(t)
	cmd := exec.Command(os.Args[0], "-test.run=^TestProcess$")
	cmd.Env = append(os.Environ(), "NOTIFY_SOCKET="+ready.LocalAddr().String(),
		processArgs+"=--data-dir="+dir+"/data --listen-client-urls="+url+" --advertise-client-urls="+url+" --listen-peer-urls=http://"+member.FreeAddress(t)+
			" --enable-log-rotation --log-rotation-config-json={\"maxsize\":1} --log-outputs="+log+
			fmt.Sprintf(" --memory-mlock=%t", isRoot))
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	require.NoError(t, cmd.Start())
	ended := make(chan error, 1)
	go func() {
		ended <- cmd.Wait()
		ready.Close()
	}()
	state := make([]byte, 100)
	n, err := ready.Read(state)
	require.NoError(t, err, "the member has ended: %s", &out)
	require.Equal(t, "READY=1", string(state[:n]))

	if isRoot {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
		require.NoError(t, err)
		require.Regexp(t, regexp.MustCompile(`VmLck:\s+[1-9]`), string(status))
	}
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(t, <-ended)

	files, err := os.ReadDir(filepath.Dir(log))
	require.NoError(t, err)
	require.Len(t, files, 2, "the full file was put aside")
	lines := linesIn(t, log)
	first, last := lines[0], lines[len(lines)-1]
	require.Equal(t, "starting an etcd server", first["msg"])
	require.Equal(t, dir+"/data", first["data-dir"])
	require.Equal(t, "stopped", last["msg"])
	for _, line := range lines {
		require.Regexp(t, `^\w+/\w+\.go:\d+$`, line["caller"])
	}
}
