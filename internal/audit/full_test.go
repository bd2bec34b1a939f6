package audit

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// Lines that were lost because of a full disk are counted, as documented.
func TestFullDisk_LostLinesAreCounted(t *testing.T) {
	core, logs := observer.New(zap.WarnLevel)
	l, err := Open("/dev/full", zap.New(core))
	require.NoError(t, err)
	for range 10 {
		l.Note(Record{RPC: "/a/b", Verdict: "OK"})
	}
	require.Error(t, l.Close())
	require.EqualValues(t, 10, l.Dropped(), "ten records are in no file")
	require.Equal(t, 1, logs.FilterField(zap.Uint64("dropped-total", 10)).Len(), "the metrics are gone after a stop")
}

// After a partial write the next record starts on a new line.
func TestPartialWrite_SpoilsNoOtherLine(t *testing.T) {
	var before syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &before))
	t.Cleanup(func() { require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &before)) })
	path := filepath.Join(t.TempDir(), "audit")
	l, err := Open(path, nil)
	require.NoError(t, err)
	// A limit of 1,000 bytes for the file has the same effect as ENOSPC.
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 1000, Max: before.Max}))
	for i := range 20 {
		l.Note(Record{Revision: int64(i), RPC: "/a/" + strings.Repeat("b", 50), Verdict: "OK"})
	}
	require.Eventually(t, func() bool { return l.Dropped() > 0 }, time.Minute, 10*time.Millisecond)
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &before))
	var later []string
	require.Eventually(t, func() bool { // when the writer has opened the file again
		l.Note(Record{Revision: 100, RPC: "/a/b", Verdict: "OK"})
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		later = slices.DeleteFunc(strings.SplitAfter(string(text), "\n"), func(line string) bool {
			return !strings.Contains(line, `"revision":100`) || !strings.HasSuffix(line, "\n")
		})
		return len(later) > 0
	}, time.Minute, 10*time.Millisecond)
	require.NoError(t, l.Close())
	for _, line := range later {
		require.NoError(t, json.Unmarshal([]byte(line), &map[string]any{}), fmt.Sprintf("%q", line))
	}
}

// A long key does not hide the keys after it.
func TestKeys_LongOnesHideNoOthers(t *testing.T) {
	for _, long := range []int{longestKey, longestKey + 1, 1 << 20} {
		var r Record
		for range 40 {
			r.AddKeys([]byte(strings.Repeat("ä", long/2)), []byte(strings.Repeat("z", long)))
		}
		r.AddKeys([]byte("what is taken"), nil)
		line := r.appendTo(nil)
		require.Contains(t, string(line), `"what is taken"`)
		require.NotContains(t, string(line), "base64", "text that was cut is text")
		require.Less(t, len(line), 2*mostBytes+mostKeys*2*shortKey)
		require.Equal(t, long/2*2 > longestKey, r.Keys[0].Long > 0)
		require.Equal(t, long > longestKey, r.Keys[0].LongEnd > 0)
		require.Zero(t, r.More)
	}
}

func TestPipe_WithoutAReader(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	_, err := Open(path, nil)
	require.ErrorContains(t, err, "the pipe has no reader")
}

// An open pipe that is not read blocks no call.
func TestPipe_ThatIsNotRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	reader, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	defer reader.Close()
	l, err := Open(path, nil)
	require.NoError(t, err)
	for range 3000 {
		l.Note(Record{RPC: "/a/" + strings.Repeat("b", 100), Verdict: "OK"})
	}
	_ = l.Close() // must return
	require.NotZero(t, l.Dropped())
}
