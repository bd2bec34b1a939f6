package rooms

import (
	"encoding/json"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// tools has the packages for tests, measurements and builds, which the table leaves out, with the packages that each may import.
var tools = map[string][]string{
	"bench":                {"test/member"},
	"bench/echo":           {},
	"internal/srv/srvtest": {},
	"scripts/manual":       {},
	"scripts/module":       {},
	"scripts/notices":      {},
	"scripts/site":         {},
	"test/backup":          {"client", "test/member"},
	"test/colddisk":        {"internal/segment"},
	"test/container":       {"api/etcdserverpb", "client", "test/member"},
	"test/crash":           {"test/member", "test/smalldisk"},
	"test/powercut":        {"client", "test/member", "test/smalldisk"},
	"test/ctl":             {},
	"test/emptyroot":       {},
	"test/fault":           {"client", "internal/member", "test/fault/disk", "test/fault/fencing", "test/fault/history", "test/fault/lifetime", "test/fault/network", "test/fault/outside", "test/fault/rights", "test/member", "test/smalldisk"},
	"test/fault/disk":      {},
	"test/fault/fencing":   {"test/fault/outside"},
	"test/fault/history":   {},
	"test/fault/lifetime":  {},
	"test/fault/network":   {"test/member"},
	"test/fault/outside":   {"test/fault/history"},
	"test/fault/rights":    {},
	"test/h2spec":          {"test/member"},
	"test/interop":         {"internal/rpc", "test/member"},
	"test/kubernetes":      {"test/member"},
	"test/languages":       {"client", "test/member"},
	"test/manual":          {"internal/ctl", "internal/utl", "server", "test/member"},
	"test/member":          {},
	"test/mixed":           {"client", "test/member"},
	"test/module":          {},
	"test/monitoring":      {"client", "test/member"},
	"test/packages":        {"server"},
	"test/procfile":        {"client", "test/member"},
	"test/roll":            {"client", "test/member"},
	"test/rooms":           {},
	"test/sim":             {"internal/archive", "internal/datadir", "internal/lease", "internal/store", "internal/segment", "internal/wal", "internal/member", "internal/mvcc", "internal/machine", "internal/state", "internal/raft", "internal/replica", "internal/watch", "internal/auth", "test/sim/disk", "test/sim/policy"},
	"test/sim/disk":        {},
	"test/sim/policy":      {"internal/auth"},
	"test/smalldisk":       {},
	"test/soak":            {"client", "internal/rpc", "test/member"},
}

// timeless has the packages that run in the simulator. They get the time from it.
var timeless = []string{"internal/raft", "internal/wal", "internal/replica", "internal/machine", "internal/mvcc", "internal/lease", "internal/auth", "internal/member", "internal/store", "test/sim", "test/sim/disk", "test/sim/policy", "internal/datadir", "internal/state", "internal/compactor", "internal/histogram", "internal/space", "internal/watch"}

type pkg struct {
	ImportPath string
	Dir        string
	GoFiles    []string
	Imports    []string
	ImportMap  map[string]string // of packages that the standard library vendors
}

func packages(t *testing.T) []pkg { return list(t, nil, "etcd.alt/...") }

// list returns the packages that "go list" prints, with additional variables in its environment.
func list(t *testing.T, env []string, args ...string) []pkg {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-json=ImportPath,Dir,GoFiles,Imports,ImportMap"}, args...)...)
	cmd.Env = append(cmd.Environ(), env...)
	out, err := cmd.Output()
	require.NoError(t, err)
	var all []pkg
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p pkg
		if err := dec.Decode(&p); err == io.EOF {
			return all
		} else {
			require.NoError(t, err)
		}
		all = append(all, p)
	}
}

func TestImports_FollowTheTable(t *testing.T) {
	plan := layout(t)
	for _, p := range packages(t) {
		room := strings.TrimPrefix(p.ImportPath, "etcd.alt/")
		if room == "api" || strings.HasPrefix(room, "api/") {
			for _, i := range p.Imports {
				if in, ours := strings.CutPrefix(i, "etcd.alt/"); ours && !strings.HasPrefix(in, "api/") {
					t.Errorf("%s imports %s: packages of api import only each other", room, in)
				}
			}
			continue
		}
		may, known := plan[room]
		if !known {
			t.Errorf("%s is in no row of docs/architecture.md, nor in tools", room)
			continue
		}
		for _, i := range p.Imports {
			in, ours := strings.CutPrefix(i, "etcd.alt/")
			if !ours || strings.HasPrefix(in, "api/") || slices.Contains(may, in) || slices.Contains(may, "*") {
				continue
			}
			t.Errorf("%s imports %s, which docs/architecture.md does not allow", room, in)
		}
		for _, i := range p.Imports {
			if strings.HasPrefix(i, "go.etcd.io/etcd/") {
				t.Errorf("%s imports %s: modules of upstream's etcd are not allowed", room, i)
			}
			if i == "github.com/cockroachdb/pebble/v2" && room != "internal/store" {
				t.Errorf("%s imports the storage engine, which only internal/store may do", room)
			}
		}
	}
}
