// Package smalldisk provides a small disk for tests that fill it or cut its power.
package smalldisk

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// inside names the environment variable that marks the process with its own mount namespace.
const inside = "TEST_WITH_OWN_MOUNTS"

// Run runs the calling test again, in a process with mounts of its own that disappear at its
// end. There it calls test with the path of a file system of mib MiB in memory. It only needs
// the permission to create user namespaces; without that the test is skipped. Run must be the
// first call of the test.
func Run(t *testing.T, mib int, test func(t *testing.T, disk string)) {
	t.Helper()
	if os.Getenv(inside) == "" {
		runAgain(t, &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
		})
		return
	}
	disk := t.TempDir()
	require.NoError(t, syscall.Mount("none", disk, "tmpfs", 0, fmt.Sprintf("size=%dm", mib)))
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(disk, 0)) })
	test(t, disk)
}

// runAgain runs the calling test in a process with new namespaces. Without the permission for these, it skips the test.
func runAgain(t *testing.T, namespaces *syscall.SysProcAttr) {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=20m")
	cmd.Env = append(os.Environ(), inside+"=1")
	cmd.SysProcAttr = namespaces
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	out, err := cmd.CombinedOutput()
	if errors.Is(err, syscall.EPERM) {
		t.Skipf("This user may not create the namespaces for a small disk: %v", err)
	}
	t.Logf("%s", out)
	require.NoError(t, err, "in a process with mounts of its own")
	if bytes.Contains(out, []byte("--- SKIP: "+t.Name()+" ")) {
		t.SkipNow()
	}
}

// Resize changes the size of a disk of Run.
func Resize(t *testing.T, disk string, bytes int64) {
	t.Helper()
	require.NoError(t, syscall.Mount("none", disk, "tmpfs", syscall.MS_REMOUNT, fmt.Sprintf("size=%d", bytes)))
}

// Size returns the bytes of the disk.
func Size(t *testing.T, disk string) int64 {
	t.Helper()
	_, all := sizes(t, disk)
	return all
}

// Free returns the free bytes of the disk.
func Free(t *testing.T, disk string) int64 {
	t.Helper()
	free, _ := sizes(t, disk)
	return free
}

// Used returns the used bytes of the disk.
func Used(t *testing.T, disk string) int64 {
	t.Helper()
	free, all := sizes(t, disk)
	return all - free
}

func sizes(t *testing.T, disk string) (free, all int64) {
	t.Helper()
	var s syscall.Statfs_t
	require.NoError(t, syscall.Statfs(disk, &s))
	return int64(s.Bavail) * s.Bsize, int64(s.Blocks) * s.Bsize
}
