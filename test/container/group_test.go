package container

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/member"
)

const mountPoint = "/sys/fs/cgroup"

// group is a control group that is removed at the end of its test.
type group struct {
	t       *testing.T
	dir     string
	unified bool // cgroup v2
}

// newGroup creates a group of a controller, or skips the test.
func newGroup(t *testing.T, controller string) group {
	parent, unified := parentOf(controller)
	if parent == "" {
		t.Skipf("no control group offers the %s controller", controller)
	}
	dir, err := os.MkdirTemp(parent, "etcd")
	if err != nil {
		t.Skip("cannot create a control group:", err)
	}
	t.Cleanup(func() { require.NoError(t, os.Remove(dir)) })
	return group{t, dir, unified}
}

// parentOf returns the directory for new groups of a controller, or "". With cgroup v1 that is the group of the test. With
// cgroup v2 it is the nearest one that passes the controller on, which a group with processes cannot do.
func parentOf(controller string) (dir string, unified bool) {
	groups, _ := os.ReadFile("/proc/self/cgroup")
	if own := regexp.MustCompile(`[:,]` + controller + `(?:,\w+)*:(.*)`).FindSubmatch(groups); own != nil {
		return filepath.Join(mountPoint, controller, string(own[1])), false
	}
	own := regexp.MustCompile(`(?m)^0::(.*)`).FindSubmatch(groups)
	if own == nil {
		return "", false
	}
	for dir := filepath.Join(mountPoint, string(own[1])); strings.HasPrefix(dir, mountPoint); dir = filepath.Dir(dir) {
		if offered, _ := os.ReadFile(filepath.Join(dir, "cgroup.subtree_control")); slices.Contains(strings.Fields(string(offered)), controller) {
			return dir, true
		}
	}
	return "", false
}

// limitMemory sets a limit such as 256M, and forbids swap.
func (g group) limitMemory(size string) {
	limit, swap := "memory.limit_in_bytes", "memory.swappiness"
	if g.unified {
		limit, swap = "memory.max", "memory.swap.max"
	}
	g.set(limit, size)
	if _, err := os.Stat(filepath.Join(g.dir, swap)); err == nil { // a kernel may lack swap
		g.set(swap, "0")
	}
}

// limitCPU sets the quota for each period of 100 ms.
func (g group) limitCPU(quota time.Duration) {
	file := "cpu.cfs_quota_us"
	if g.unified {
		file = "cpu.max"
	}
	g.set(file, fmt.Sprint(quota.Microseconds()))
}

func (g group) set(file, value string) {
	require.NoError(g.t, os.WriteFile(filepath.Join(g.dir, file), []byte(value), 0))
}

// member returns a member that runs in the group when it is started.
func (g group) member() *member.Member { return g.memberOf(member.Build(g.t)) }

// memberOf is like member, for a binary that is built already.
func (g group) memberOf(binary string) *member.Member {
	script := filepath.Join(g.t.TempDir(), "etcd")
	text := fmt.Appendf(nil, "#!/bin/sh\necho $$ >%q/cgroup.procs && exec %q \"$@\"\n", g.dir, binary)
	require.NoError(g.t, os.WriteFile(script, text, 0o700))
	return member.Of(g.t, script)
}
