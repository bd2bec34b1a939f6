package processors

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"
)

// limit is the CPU limit of a control group. The zero value means no limit.
type limit struct {
	cpus   float64       // the quota divided by the period
	period time.Duration // the kernel renews the quota at this interval
}

// readLimit returns the lowest CPU limit of the control group of the process and of its ancestors. root is the root
// of the file system. A container may have its own group at the mount point, which the walk also reaches.
func readLimit(root fs.FS) (lowest limit) {
	mount, group, files := cpuController(root)
	if !path.IsAbs(group) {
		return limit{}
	}
	for ; ; group = path.Dir(group) {
		if l := limitOf(root, path.Join(mount, group), files); l.cpus > 0 && (lowest.cpus == 0 || l.cpus < lowest.cpus) {
			lowest = l
		}
		if group == "/" {
			return lowest
		}
	}
}

// cpuController returns the usual mount point of the CPU controller, the group of the process, and the names of the
// files with the quota and the period. Without control groups, all results are empty.
func cpuController(root fs.FS) (mount, group string, files []string) {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(groups)) {
		switch fields := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3); {
		case len(fields) < 3:
		case slices.Contains(strings.Split(fields[1], ","), "cpu"): // cgroup v1
			return "sys/fs/cgroup/cpu", fields[2], []string{"cpu.cfs_quota_us", "cpu.cfs_period_us"}
		case fields[0] == "0":
			mount, group, files = "sys/fs/cgroup", fields[2], []string{"cpu.max"}
		}
	}
	return mount, group, files
}

// limitOf returns the limit of one group. A missing file, and the quotas "max" and -1, mean no limit.
func limitOf(root fs.FS, dir string, files []string) limit {
	var text string
	for _, name := range files {
		content, _ := fs.ReadFile(root, path.Join(dir, name))
		text += string(content) + " "
	}
	var quota, period int64 // in microseconds
	if _, err := fmt.Sscan(text, &quota, &period); err != nil || quota <= 0 || period <= 0 {
		return limit{}
	}
	return limit{cpus: float64(quota) / float64(period), period: time.Duration(period) * time.Microsecond}
}
