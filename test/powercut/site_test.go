package powercut

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
	"etcd.alt/test/member"
	"etcd.alt/test/smalldisk"
)

// site is the disk and the programs of one test.
type site struct {
	t      *testing.T
	disk   *smalldisk.Image
	bin    string
	rounds int
}

// onSite runs a test, if enabled, with a new file system.
func onSite(t *testing.T, test func(s *site)) {
	t.Helper()
	bin := os.Getenv("POWER_BIN")
	if bin == "" {
		t.Skip("It needs root, and runs only with the folder of the programs in POWER_BIN (make power-cuts).")
	}
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("POWER_ROUNDS"), "3"))
	require.NoError(t, err, "POWER_ROUNDS")
	smalldisk.RunOn(t, cmp.Or(os.Getenv("POWER_FILE_SYSTEM"), "ext4"), 8192, func(t *testing.T, disk *smalldisk.Image) {
		test(&site{t: t, disk: disk, bin: bin, rounds: rounds})
	})
}

// path returns a path on the disk.
func (s *site) path(name string) string { return filepath.Join(s.disk.Dir(), name) }

// has reports whether a file is on the disk.
func (s *site) has(name string) bool {
	_, err := os.Stat(s.path(name))
	return err == nil
}

// member returns a stopped member with the data directory name on the disk.
func (s *site) member(name string, args ...string) *member.Member {
	m := member.Of(s.t, filepath.Join(s.bin, "etcd"))
	m.Args(append([]string{"--data-dir", s.path(name)}, args...)...)
	return m
}

// cluster returns three stopped members with their data on the disk.
func (s *site) cluster(args ...string) []*member.Member {
	members, initial := make([]*member.Member, 3), make([]string, 3)
	for i := range members {
		name, url := fmt.Sprintf("m%d", i), "http://"+member.FreeAddress(s.t)
		members[i] = s.member(name, "--name", name, "--listen-peer-urls", url, "--initial-advertise-peer-urls", url)
		initial[i] = name + "=" + url
	}
	for _, m := range members {
		m.Args(append([]string{"--initial-cluster", strings.Join(initial, ",")}, args...)...)
	}
	return members
}

// command returns a command for etcdctl or etcdutl.
func (s *site) command(name string, args ...string) *exec.Cmd {
	return exec.CommandContext(s.t.Context(), filepath.Join(s.bin, name), args...)
}

// run runs etcdctl or etcdutl, which must succeed. It returns the time that the program took.
func (s *site) run(name string, args ...string) time.Duration {
	s.t.Helper()
	began := time.Now()
	out, err := s.command(name, args...).CombinedOutput()
	require.NoError(s.t, err, "%s %s: %s", name, args, out)
	return time.Since(began)
}

// cutPower cuts the power of the disk and of the running members.
func (s *site) cutPower(running ...*member.Member) {
	s.t.Helper()
	s.disk.CutPower(s.t, func() {
		for _, m := range running {
			m.Kill()
		}
	})
}

// cutPowerDuring starts cmd, and cuts the power at a random time up to within. It reports whether cmd has succeeded.
func (s *site) cutPowerDuring(cmd *exec.Cmd, within time.Duration) (succeeded bool) {
	s.t.Helper()
	require.NoError(s.t, cmd.Start())
	time.Sleep(rand.N(within))
	s.disk.CutPower(s.t, func() {
		_ = cmd.Process.Kill() // it may have ended
		succeeded = cmd.Wait() == nil
	})
	return succeeded
}

// connect returns a client of a member, which the caller closes.
func (s *site) connect(m *member.Member) *client.Client {
	s.t.Helper()
	c, err := client.New(s.t.Context(), client.Config{Endpoints: []string{m.Address()}})
	require.NoError(s.t, err)
	return c
}
