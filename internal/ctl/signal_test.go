package ctl

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
	"etcd.alt/test/member"
)

// toolArgs has the arguments of an etcdctl that is a process of its own.
const toolArgs = "TOOL_ARGS"

// TestProcess is the process that the other tests here run.
func TestProcess(t *testing.T) {
	args, ok := os.LookupEnv(toolArgs)
	if !ok {
		t.Skip("no arguments are given")
	}
	var stdout io.Writer = os.Stdout
	if os.Getenv(hangingOutput) != "" {
		stdout = struct{ io.Writer }{stdout}
	}
	os.Exit(Main(strings.Fields(args), nil, os.Stdin, stdout, os.Stderr))
}

// hangingOutput is a variable of TestProcess. If it is set, stdout is not recognized as a pipe, and blocks like a file on a hanging disk.
const hangingOutput = "TOOL_HANGING_OUTPUT"

func process(args string) *exec.Cmd {
	cmd := exec.Command(os.Args[0], "-test.run=^TestProcess$")
	cmd.Env = append(os.Environ(), toolArgs+"="+args)
	return cmd
}

// ended returns a channel that is closed when the process has ended. The test fails if that takes too long.
func ended(t *testing.T, cmd *exec.Cmd) <-chan struct{} {
	done := make(chan struct{})
	late := time.AfterFunc(2*time.Minute, func() {
		t.Error("etcdctl does not end")
		cmd.Process.Kill()
	})
	go func() {
		defer close(done)
		cmd.Wait()
		late.Stop()
	}()
	return done
}

// signalAfter starts a process, sends SIGTERM when its stderr has a line with the text, and waits for its end.
func signalAfter(t *testing.T, cmd *exec.Cmd, text string) {
	t.Helper()
	log, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	done := ended(t, cmd)
	for lines := bufio.NewScanner(log); !strings.Contains(lines.Text(), text); {
		require.True(t, lines.Scan(), "the process has ended without printing %q", text)
	}
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	<-done
}

// A signal ends a command that reads stdin.
func TestSignal_EndsAReadOfStdin(t *testing.T) {
	for args, prompt := range map[string]string{"txn -i": "compares:", "user add alice": "Password of alice:"} {
		cmd := process(args)
		stdin, err := cmd.StdinPipe() // stays open
		require.NoError(t, err)
		defer stdin.Close()
		output, writer, err := os.Pipe()
		require.NoError(t, err)
		defer output.Close()
		cmd.Stdout, cmd.Stderr = writer, writer
		require.NoError(t, cmd.Start())
		writer.Close()
		done := ended(t, cmd)
		asked := make([]byte, len(prompt))
		_, err = io.ReadFull(output, asked)
		require.NoError(t, err)
		require.Equal(t, prompt, string(asked))

		require.NoError(t, cmd.Process.Signal(os.Interrupt))
		<-done
		rest, err := io.ReadAll(output)
		require.NoError(t, err)
		require.Contains(t, string(rest), "interrupted")
		require.Equal(t, exitInput, cmd.ProcessState.ExitCode())
	}
}

func TestSignal_EndsTheWaitForAMemberWithoutAnError(t *testing.T) {
	absent := "unix://" + filepath.Join(t.TempDir(), "s")
	for _, args := range []string{"lease keep-alive 1", "--user a:b watch k", "--user a:b watch -i", "--user a:b elect -l e", "--user a:b make-mirror --rev 5 " + absent} {
		cmd := process("--endpoints " + absent + " --dial-timeout 50ms " + args)
		signalAfter(t, cmd, "waiting for a member")
		require.Zero(t, cmd.ProcessState.ExitCode(), args)
	}
}

func TestSignal_FailsAMirrorBeforeItsFirstCopy(t *testing.T) {
	absent := "unix://" + filepath.Join(t.TempDir(), "s")
	for login, status := range map[string]int{"": exitError, "--user a:b": exitConnection} {
		cmd := process("--endpoints " + absent + " --dial-timeout 50ms " + login + " make-mirror " + absent + "2")
		signalAfter(t, cmd, "waiting for a member")
		require.Equal(t, status, cmd.ProcessState.ExitCode(), login)
	}
}

func TestSignal_FailsAnUnfinishedReport(t *testing.T) {
	for _, args := range []string{"top", "top -n 3", "explain k"} {
		l, asked := listen(t), make(chan struct{})
		ask := sync.OnceFunc(func() { close(asked) })
		fakeMember(t, func(method string) (proto.Message, error) {
			if method == "Range" {
				return &etcdserverpb.RangeResponse{Header: header(1)}, nil
			}
			ask()
			<-t.Context().Done()
			return nil, t.Context().Err()
		}, l)
		cmd := process("--dial-timeout 1m --command-timeout 1m --endpoints " + l.Addr().String() + " " + args)
		require.NoError(t, cmd.Start())
		done := ended(t, cmd)
		select {
		case <-asked:
			require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		case <-done:
			t.Fatalf("%s has ended before the signal", args)
		}
		<-done
		assert.Equal(t, exitError, cmd.ProcessState.ExitCode(), args)
	}
}

func TestSignal_TheFirstOneEndsAWriteToAFullPipe(t *testing.T) {
	cmd := process("--debug version")
	cmd.Stdout = member.FullPipe(t)
	signalAfter(t, cmd, "ETCDCTL_")
	require.True(t, cmd.ProcessState.Exited())
}

// A command may be blocked, for example by its output, and not react to the first signal. The second signal
// ends it.
func TestSignal_TheSecondOneEndsTheProcess(t *testing.T) {
	blockedUntilKilled(t, process("--debug version"), func() {})
}

// A blocked command would renew the lease of its lock for ever.
func TestSignal_TheSecondOneEndsALock(t *testing.T) {
	l, asked := listen(t), make(chan struct{}, 1)
	key := &etcdserverpb.RangeResponse{Header: header(2), Kvs: []*mvccpb.KeyValue{{Key: []byte("l/1"), CreateRevision: 2}}}
	fakeMember(t, func(method string) (proto.Message, error) {
		switch method {
		case "LeaseGrant":
			return &etcdserverpb.LeaseGrantResponse{Header: header(1), ID: 1, TTL: 600}, nil
		case "Txn":
			oldest := &etcdserverpb.ResponseOp{Response: &etcdserverpb.ResponseOp_ResponseRange{ResponseRange: key}}
			return &etcdserverpb.TxnResponse{Header: header(2), Succeeded: true, Responses: []*etcdserverpb.ResponseOp{{}, oldest}}, nil
		case "Range":
			asked <- struct{}{}
			return key, nil
		}
		<-t.Context().Done()
		return nil, t.Context().Err()
	}, l)
	blockedUntilKilled(t, process("--debug --dial-timeout 1m --command-timeout 1m lock l --endpoints "+l.Addr().String()), func() {
		<-asked
		time.Sleep(time.Second) // the command begins to print the key
	})
}

// blockedUntilKilled starts a process with a stdout that blocks. After await has returned, it sends signals until one kills the process.
func blockedUntilKilled(t *testing.T, cmd *exec.Cmd, await func()) {
	t.Helper()
	cmd.Stdout, cmd.Env = member.FullPipe(t), append(cmd.Env, hangingOutput+"=1")
	settings, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	_, err = settings.Read(make([]byte, 1))
	require.NoError(t, err)
	done := ended(t, cmd)
	await()
	for open := true; open; { // signals count as one until the process looks at them
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have ended
		select {
		case <-done:
			open = false
		case <-time.After(time.Second):
		}
	}
	<-done
	require.False(t, cmd.ProcessState.Exited(), "it was killed")
}
