package ctl

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
)

func TestWatch_ExplainsAnEventThatIsTooLargeForTheEnvironment(t *testing.T) {
	var out, bad bytes.Buffer
	run := func(key, value []byte) error {
		out.Reset()
		event := &client.Event{Kv: &client.KeyValue{Key: key, Value: value, ModRevision: 7}}
		return (&tool{stdout: &out, stderr: &bad}).runForEvent(t.Context(), []string{"sh", "-c", "echo ${#ETCD_WATCH_VALUE}"}, 9, event)
	}
	limit := 32*os.Getpagesize() - len("ETCD_WATCH_VALUE=\x00")
	largest := bytes.Repeat([]byte("x"), limit-len(`""`))
	require.NoError(t, run([]byte("k"), largest))
	require.Equal(t, fmt.Sprintln(limit), out.String())

	require.EqualError(t, run([]byte("k"), append(largest, 'x')), fmt.Sprintf(
		`the command cannot start for the key "k" at revision 7: ETCD_WATCH_VALUE has %d bytes (%d before quoting), and the limit of the system is %d`,
		limit+1, limit-1, limit))
	require.Empty(t, out.String())

	// Quoting makes four bytes of a zero.
	err := run(make([]byte, limit/2), nil)
	require.ErrorContains(t, err, fmt.Sprintf("ETCD_WATCH_KEY has %d bytes (%d before quoting)", limit/2*4+2, limit/2))
	require.Less(t, strings.Count(err.Error(), `\x00`), 200)
}
