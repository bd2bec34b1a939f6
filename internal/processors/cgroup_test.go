package processors

import (
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReadLimit_FindsTheLowest(t *testing.T) {
	type files map[string]string
	half := limit{0.5, 100 * time.Millisecond}
	for _, c := range []struct {
		name, groups string
		files        files
		want         limit
	}{
		{"no groups", "", files{"cpu.max": "50000 100000\n"}, limit{}},
		{"v2 in a namespace", "0::/\n", files{"cpu.max": "50000 100000\n"}, half},
		{"v2 without a limit", "0::/a\n", files{"a/cpu.max": "max 100000\n"}, limit{}},
		{"a lower parent", "0::/a/b:c\n", files{"a/b:c/cpu.max": "10000 10000\n", "a/cpu.max": "50000 100000\n"}, half},
		{"a higher parent", "0::/a/b:c\n", files{"a/b:c/cpu.max": "1000 10000\n", "a/cpu.max": "50000 100000\n"}, limit{0.1, 10 * time.Millisecond}},
		{"v1 beside v2", "3:cpuset:/x\n2:cpu,cpuacct:/a\n0::/\n", files{"cpu/a/cpu.cfs_quota_us": "50000\n", "cpu/a/cpu.cfs_period_us": "100000\n"}, half},
		{"v1 at the mount point", "1:cpu:/docker/a\n", files{"cpu/cpu.cfs_quota_us": "50000\n", "cpu/cpu.cfs_period_us": "100000\n"}, half},
		{"v1 without a limit", "1:cpu:/\n", files{"cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n"}, limit{}},
		{"no period", "0::/\n", files{"cpu.max": "50000 0\n"}, limit{}},
		{"malformed groups", "x\n0::a\n", files{"a/cpu.max": "50000 100000\n"}, limit{}},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.groups)}}
		for name, text := range c.files {
			root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text)}
		}
		require.Equal(t, c.want, readLimit(root), c.name)
	}
}
