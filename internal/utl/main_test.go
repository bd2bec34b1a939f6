package utl

import (
	"bytes"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

// A script must not take a mistyped command, such as etcdutl snapshot save, for a success.
func TestGroups_RefuseUnknownCommands(t *testing.T) {
	for _, group := range []string{"snapshot", "completion"} {
		out, errs := run(t, exitError, "-w", "json", group, "--timeout", "1s", "save", "backup.db")
		require.Empty(t, out)
		require.Contains(t, errs, `Error: unknown command "save" for "etcdutl `+group+`"`)
		out, _ = run(t, 0, group)
		require.Contains(t, out, "Available Commands")
	}
}

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, errors.New("no space left on device") }

func TestOutput_ReportsAFailedWrite(t *testing.T) {
	file := snapshot(t)
	for _, format := range formats {
		var errs bytes.Buffer
		require.Equal(t, exitError, Main([]string{"snapshot", "status", file, "-w", format}, fullDisk{}, &errs), format)
		require.Equal(t, "Error: no space left on device\n", errs.String(), format)
	}
}
