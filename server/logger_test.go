package server

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"etcd.alt/test/member"
)

// linesIn returns the JSON lines of a log file.
func linesIn(t *testing.T, path string) (lines []map[string]any) {
	t.Helper()
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	for line := range strings.Lines(string(content)) {
		var fields map[string]any
		require.NoError(t, json.Unmarshal([]byte(line), &fields), line)
		lines = append(lines, fields)
	}
	return lines
}

func TestLog_BeginsWithTheSettingsAndEndsWithFatal(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "log")
	taken, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	defer taken.Close()
	url := "http://" + taken.Addr().String()
	var out, errs bytes.Buffer
	require.Equal(t, 1, Main([]string{"--name=m", "--data-dir=" + dir + "/data", "--log-outputs=" + path, "--listen-client-urls=" + url, "--advertise-client-urls=" + url}, nil, &out, &errs))
	lines := linesIn(t, path)
	first, last := lines[0], lines[len(lines)-1]
	require.Equal(t, "starting an etcd server", first["msg"])
	require.Equal(t, "3.7.1", first["etcd-version"])
	require.Contains(t, first, "git-sha")
	require.Equal(t, dir+"/data", first["data-dir"])
	require.Equal(t, url, first["settings"].(map[string]any)["listen-client-urls"])
	require.Equal(t, "fatal", last["level"])
	require.Contains(t, last["error"], "--listen-client-urls")
	for _, line := range lines {
		require.Regexp(t, `^server/\w+\.go:\d+$`, line["caller"])
	}
	require.Contains(t, errs.String(), "etcd: --listen-client-urls", "the log is in a file, so the reason is on stderr, too")
}

func TestLog_InvalidSettingsAreFatal(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	var out, errs bytes.Buffer
	require.Equal(t, 1, Main([]string{"--log-outputs=" + path, "--bcrypt-cost=2", "--max-request-bytes=0"}, nil, &out, &errs))
	lines := linesIn(t, path)
	require.Equal(t, "fatal", lines[len(lines)-1]["level"])
	require.Equal(t, "etcd: --max-request-bytes=0: must be from 1 to 67108864 bytes\netcd: --bcrypt-cost=2: must be from 4 to 31\n", errs.String())
}

func TestLogRotation_KeepsFilesWithinTheLimits(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "logs")
	c, _, err := Parse([]string{"--enable-log-rotation", `--log-rotation-config-json={"maxsize": 1, "maxbackups": 1}`, "--log-outputs=" + dir + "/etcd.log"}, nil, nil)
	require.NoError(t, err)
	require.NoError(t, c.Validate())
	logger, err := NewLogger(c)
	require.NoError(t, err)
	for range 35 {
		logger.Info("long", zap.String("text", strings.Repeat("x", 100<<10)))
		require.Eventually(t, func() bool { return logger.Sync() == nil }, time.Minute, time.Millisecond, "a slow disk leaves lines in the queue")
	}
	require.Eventually(t, func() bool {
		files, err := os.ReadDir(dir)
		return err == nil && len(files) == 2
	}, time.Minute, 10*time.Millisecond, "the file and one old one are left")
	require.NoError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		require.Equal(t, fs.FileMode(0o600), info.Mode(), path)
		require.LessOrEqual(t, info.Size(), int64(1<<20))
		return err
	}))
}

func TestLogRotation_KeepsOldFilesForAHugeAge(t *testing.T) {
	dir := t.TempDir()
	old := func(year int) string { return fmt.Sprintf("%s/etcd-%d-01-01T00-00-00.000.log", dir, year) }
	for _, year := range []int{2000, 2001} {
		require.NoError(t, os.WriteFile(old(year), nil, 0o600))
	}
	c := &Config{LogRotationJSON: `{"maxsize": 9999999999999, "maxage": 999999, "maxbackups": 1, "compress": true}`}
	file, err := c.openRotated(dir + "/etcd.log")
	require.NoError(t, err)
	_, err = file.Write([]byte("line\n"))
	require.NoError(t, err)
	require.Eventually(t, func() bool { _, err := os.Stat(old(2001)); return err != nil }, time.Minute, time.Millisecond)
	require.FileExists(t, old(2001)+".gz")
	require.NoFileExists(t, old(2000))
}

func TestLogRotation_NeedsOneFile(t *testing.T) {
	for _, outputs := range []string{"stderr", "a.log,b.log", "systemd/journal"} {
		c, _, err := Parse([]string{"--enable-log-rotation", "--log-outputs=" + outputs, "--log-rotation-config-json=5"}, nil, nil)
		require.NoError(t, err)
		err = c.Validate()
		require.ErrorContains(t, err, "--enable-log-rotation=true: needs exactly one file in --log-outputs="+outputs)
		require.ErrorContains(t, err, "--log-rotation-config-json=5: expected a JSON object")
	}
}

func TestJournal_GetsLinesWithTheirPriority(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "journal")
	l, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	require.NoError(t, err)
	defer l.Close()
	core, err := openJournal(socket, logEncoder("json"), zap.InfoLevel)
	require.NoError(t, err)
	logger := zap.New(core).With(zap.String("name", "m"))
	logger.Debug("not written")
	logger.Error("failed", zap.Error(errors.New("a\nb")))
	require.NoError(t, l.SetReadDeadline(time.Now().Add(time.Minute)))
	got := make([]byte, 4096)
	n, err := l.Read(got)
	require.NoError(t, err)
	head, rest, ok := strings.Cut(string(got[:n]), "MESSAGE\n")
	require.True(t, ok)
	require.Equal(t, "SYSLOG_IDENTIFIER=etcd\nPRIORITY=3\n", head)
	require.EqualValues(t, len(rest)-9, binary.LittleEndian.Uint64([]byte(rest)))
	var fields map[string]any
	require.NoError(t, json.Unmarshal([]byte(rest[8:]), &fields))
	require.Equal(t, "m", fields["name"])
	require.Equal(t, "a\nb", fields["error"])
}

// shortFile is a file on a disk with room for a number of bytes.
type shortFile struct {
	strings.Builder
	room int
}

func (f *shortFile) Write(p []byte) (int, error) {
	n, _ := f.Builder.Write(p[:min(len(p), f.room)])
	if f.room -= n; n < len(p) {
		return n, syscall.ENOSPC
	}
	return n, nil
}

func TestLog_ALineAfterAFullDiskIsWhole(t *testing.T) {
	file := &shortFile{room: 8}
	out := &wholeLines{WriteSyncer: zapcore.AddSync(file)}
	fmt.Fprint(out, "first\n")
	fmt.Fprint(out, "second\n")
	fmt.Fprint(out, "third\n")
	file.room = 100
	fmt.Fprint(out, "fourth\n")
	fmt.Fprint(out, "fifth\n")
	require.Equal(t, "first\nse\nfourth\nfifth\n", file.String())
}
