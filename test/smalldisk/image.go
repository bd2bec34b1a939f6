package smalldisk

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Image is a mounted file system that lies in a file.
type Image struct{ file, dir string }

// RunOn is like Run, with a file system of a type such as "xfs" in an image. It needs root, loop devices and mkfs.
func RunOn(t *testing.T, fsType string, mib int, test func(t *testing.T, disk *Image)) {
	t.Helper()
	if os.Getenv(inside) == "" {
		runAgain(t, &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS})
		return
	}
	disk := &Image{file: filepath.Join(t.TempDir(), "image"), dir: t.TempDir()}
	require.NoError(t, os.WriteFile(disk.file, nil, 0o600))
	require.NoError(t, os.Truncate(disk.file, int64(mib)<<20))
	command(t, "mkfs."+fsType, "-q", disk.file)
	disk.mount(t)
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(disk.dir, 0)) })
	test(t, disk)
}

// Dir returns the mount point.
func (i *Image) Dir() string { return i.dir }

func (i *Image) mount(t *testing.T) {
	t.Helper()
	command(t, "mount", "-o", "loop", i.file, i.dir)
}

func command(t *testing.T, name string, args ...string) {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	require.NoError(t, err, "%s %s: %s", name, args, out)
}

// shutdown is the request FS_IOC_SHUTDOWN of ioctl(2).
const shutdown = 0x8004587d

// CutPower stops the file system at once. Its journal and its dirty pages are not written, and all later calls fail. Then
// CutPower calls kill, which must end all processes with open files there, and mounts the image again.
// If the file system cannot be stopped, the test is skipped.
func (i *Image) CutPower(t *testing.T, kill func()) {
	t.Helper()
	root, err := os.Open(i.dir)
	require.NoError(t, err)
	// Without the mount, the request would stop the file system of the machine.
	var own, above unix.Stat_t
	require.NoError(t, errors.Join(unix.Fstat(int(root.Fd()), &own), unix.Stat(filepath.Dir(i.dir), &above)))
	require.NotEqual(t, above.Dev, own.Dev, "the image is not mounted")

	err = unix.IoctlSetPointerInt(int(root.Fd()), shutdown, unix.FS_SHUTDOWN_FLAGS_NOLOGFLUSH)
	_ = root.Close() // the file system may report its end
	kill()
	if errors.Is(err, unix.ENOTTY) {
		t.Skip("This kernel cannot stop a file system of this type.")
	}
	require.NoError(t, err)
	require.NoError(t, syscall.Unmount(i.dir, 0))
	i.mount(t)
}
