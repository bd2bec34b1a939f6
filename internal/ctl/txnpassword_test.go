package ctl

import (
	"bufio"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

// withoutPassword returns a tool with a user, which reads its password from stdin.
func withoutPassword(t *testing.T, stdin io.Reader, stdout io.Writer) *tool {
	in := &interruptible{ctx: t.Context(), from: stdin}
	return &tool{stdin: bufio.NewReader(in), input: in, stdout: stdout, stderr: io.Discard, global: globalFlags{user: "u", maxRequestBytes: 10_000}}
}

func TestTxn_FindsThePasswordBeforeOrAfterIt(t *testing.T) {
	for _, password := range []string{"pw", "correct horse", "q8Zr/1mK+w==", `a(b)c"d`, `Xk3)!q9("Lm`, "aB3(xY)!z9", strings.Repeat("p", maxPassword-len("\n"))} {
		for _, compares := range []string{"", "value(\"a\") = \"b\"\n", "ver(a)=0\r\n", `value("a") != "` + strings.Repeat("x", 5000) + "\"\n"} {
			txn := compares + "\nput a c\n\n\n"
			for _, stdin := range []string{password + "\n" + txn, txn + password + "\n", txn + password} {
				run := withoutPassword(t, iotest.OneByteReader(strings.NewReader(stdin)), io.Discard)
				text, err := run.readTxn(false)
				require.NoError(t, err, stdin)
				require.Len(t, text.compares, strings.Count(compares, "\n"), stdin)
				require.Len(t, text.success, 1, stdin)
				_, got, err := run.credentials()
				require.NoError(t, err, stdin)
				require.Equal(t, password, got, stdin)
			}
		}
	}
}

func TestTxn_TakesNoMistypedComparisonForThePassword(t *testing.T) {
	for _, line := range []string{
		`valeu("a") = "b"`, `value("a"="b"`, `value(a)==b`, `value(a)>=b`, `value "a" = "b"`, `mod(a) > x`, `value("a")`, "put a b",
		`value "a"="b"`, `value["a"]=="b"`, `mod(a) 5`, `Value(a)=b`, `valeu a != b`, `valeu(a)!=b`, `valeu(a)!"b"`,
		`-e value("a")="b"`, "\ufeffvalue(a)=b", `create-revision("a")="0"`, `"value(a)=b"`,
	} {
		_, err := withoutPassword(t, strings.NewReader(line+"\n\nput a c\n\n\npw\n"), io.Discard).readTxn(false)
		require.ErrorContains(t, err, "malformed comparison", line)
		require.NotContains(t, err.Error(), line, "it may be a password")
	}
}

func TestTxn_RefusesAnEmptyPasswordBeforeIt(t *testing.T) {
	_, err := withoutPassword(t, strings.NewReader("\n"+"\nput a c\n\n\n"), io.Discard).readTxn(false)
	require.ErrorContains(t, err, "password for --user is empty")

	run := withoutPassword(t, strings.NewReader("\n\nput a c\n\n"+"pw\n"), io.Discard)
	text, err := run.readTxn(false)
	require.NoError(t, err)
	require.Len(t, text.failure, 1)
	require.Equal(t, "pw", run.global.password)
}

func TestTxn_DoesNotPrintAPasswordThatComesTooEarly(t *testing.T) {
	for _, before := range []string{"ver(a)=0\n", "\nput a c\n", "\nput a c\n\n"} {
		for _, password := range []string{"S3cret", `S3cret"`} {
			_, err := withoutPassword(t, strings.NewReader(before+password+"\n"), io.Discard).readTxn(false)
			require.ErrorContains(t, err, "an empty line is missing")
			require.NotContains(t, err.Error(), "S3cret")
		}
	}
	_, err := withoutPassword(t, strings.NewReader("\nput a c --unknown\n\n\npw\n"), io.Discard).readTxn(false)
	require.ErrorContains(t, err, "--unknown")
}

// answering is the stdin of a program that sends its text only after the first prompt.
type answering struct {
	strings.Builder // the output of etcdctl
	text            io.Reader
}

func (a *answering) Read(b []byte) (int, error) {
	if a.Len() == 0 {
		return 0, io.ErrNoProgress
	}
	return a.text.Read(b)
}

func TestTxn_PromptsBeforeItLooksForThePassword(t *testing.T) {
	program := &answering{text: strings.NewReader("pw\n\nput a c\n\n\n")}
	run := withoutPassword(t, program, program)
	_, err := run.readTxn(true)
	require.NoError(t, err)
	require.Equal(t, "pw", run.global.password)
}
