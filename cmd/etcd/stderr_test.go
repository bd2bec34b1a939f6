package main

import (
	"context"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/member"
)

// programArgs has the arguments with which the test binary runs as the program.
const programArgs = "PROGRAM_ARGS"

func TestMain(m *testing.M) {
	if args, ok := os.LookupEnv(programArgs); ok {
		os.Args = append(os.Args[:1], strings.Fields(args)...)
		main()
	}
	m.Run()
}

// exitStatus runs the program. It returns -1 if the program does not end by itself.
func exitStatus(t *testing.T, args string, stderr io.Writer) int {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env, cmd.Stderr = []string{programArgs + "=" + args}, stderr
	require.NoError(t, cmd.Start())
	_ = cmd.Wait() // the error repeats the status
	return cmd.ProcessState.ExitCode()
}

func TestProgram_ExitsAfterAnErrorAlthoughStderrIsBlocked(t *testing.T) {
	for args, status := range map[string]int{"--nonsense": 2, "gateway start --nonsense": 1, "grpc-proxy start --nonsense": 1} {
		t.Run(args, func(t *testing.T) {
			t.Parallel()
			var text strings.Builder
			require.Equal(t, status, exitStatus(t, args, &text))
			require.Contains(t, text.String(), "nonsense")

			require.Equal(t, status, exitStatus(t, args, member.FullPipe(t)))
		})
	}
}

func TestProgram_SurvivesAClosedStderr(t *testing.T) {
	reader, writer, err := os.Pipe()
	require.NoError(t, err)
	defer writer.Close()
	require.NoError(t, reader.Close())
	require.Equal(t, 2, exitStatus(t, "--nonsense", writer))
}
