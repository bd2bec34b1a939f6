package rooms

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// row is a row of the table of packages in docs/architecture.md.
var row = regexp.MustCompile("(?m)^\\| `([a-z0-9/]+)` \\| .* \\| ([^|]+) \\|$")

// layout returns the packages of this module that each package may import, in addition to api/...: those of the table in
// docs/architecture.md, and tools. "*" stands for all.
func layout(t *testing.T) map[string][]string {
	t.Helper()
	page, err := os.ReadFile("../../docs/architecture.md")
	require.NoError(t, err)
	cells := map[string]string{}
	for _, r := range row.FindAllStringSubmatch(string(page), -1) {
		cells[r[1]] = r[2]
	}
	require.Greater(t, len(cells), 40, "rows of the table")
	plan := map[string][]string{}
	for name, cell := range cells {
		switch cell {
		case "–":
			plan[name] = nil
		case "all":
			plan[name] = []string{"*"}
		default:
			imports := strings.Split(cell, ", ")
			require.True(t, slices.IsSorted(imports), "the imports of %s are not sorted", name)
			for _, one := range imports {
				if _, inside := cells["internal/"+one]; inside {
					one = "internal/" + one
				} else {
					require.Contains(t, cells, one, "the row of %s", name)
				}
				plan[name] = append(plan[name], one)
			}
		}
	}
	for name, imports := range tools {
		require.NotContains(t, plan, name, "it is in the table and in tools")
		plan[name] = imports
	}
	return plan
}
