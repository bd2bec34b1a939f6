package roll

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// releasedCommit is the last released version. Its data directories and its members must work
// with those of this tree.
const releasedCommit = "e2c47d3dd5d6004a9465b3e32fdf60aaae76708e"

// released returns the etcd of the released version. It is built from the history of the
// repository once, and kept in the user's cache folder. Without the history the test is
// skipped.
func released(t *testing.T) string {
	t.Helper()
	root, err := git("", "rev-parse", "--show-toplevel")
	if err == nil {
		_, err = git("", "cat-file", "-e", releasedCommit+"^{tree}")
	}
	if err != nil {
		t.Skipf("the released version cannot be built without the history of the repository: %v", err)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	dir := filepath.Join(cache, "etcd.alt", "released")
	binary := filepath.Join(dir, "etcd-"+releasedCommit[:12])
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	require.NoError(t, os.MkdirAll(dir, 0o755))
	source := t.TempDir()
	archive := filepath.Join(source, "source.tar")
	_, err = git(strings.TrimSpace(root), "archive", "--output", archive, releasedCommit)
	require.NoError(t, err)
	_, err = run(source, "tar", "-xf", archive)
	require.NoError(t, err)
	built := filepath.Join(dir, fmt.Sprintf(".building-%d", os.Getpid()))
	defer os.Remove(built)
	_, err = run(source, "go", "build", "-trimpath", "-ldflags=-w", "-o", built, "./cmd/etcd")
	require.NoError(t, err)
	require.NoError(t, os.Rename(built, binary))
	return binary
}

func git(dir string, args ...string) (string, error) { return run(dir, "git", args...) }

// run runs a command and returns its output. The error has the output, too.
func run(dir, name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", name, err, bytes.TrimSpace(out))
	}
	return string(out), err
}
