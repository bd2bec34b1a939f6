package container

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/member"
)

// group is a control group that is removed at the end of its test.
type group struct {
	t   *testing.T
	dir string
}

// newGroup creates a group of a controller, or skips the test.
func newGroup(t *testing.T, controller string) group {
	groups, _ := os.ReadFile("/proc/self/cgroup")
	own := regexp.MustCompile(`[:,]` + controller + `(?:,\w+)*:(.*)`).FindSubmatch(groups)
	if own == nil {
		t.Skipf("the kernel has no %s controller of cgroup v1", controller)
	}
	dir, err := os.MkdirTemp(filepath.Join("/sys/fs/cgroup", controller, string(own[1])), "etcd")
	if err != nil {
		t.Skip("cannot create a control group:", err)
	}
	t.Cleanup(func() { require.NoError(t, os.Remove(dir)) })
	return group{t, dir}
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
