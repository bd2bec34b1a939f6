package monitoring

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"
)

const (
	folder    = "../../contrib/monitoring/"
	rulesFile = folder + "rules.yml"
	page      = "../../docs/monitoring.md"
)

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

// promtool runs promtool, which is skipped if it is not installed.
func promtool(t *testing.T, args ...string) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("promtool is not installed (scripts/deps monitoring)")
	}
	out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput()
	require.NoError(t, err, "promtool %s:\n%s", strings.Join(args, " "), out)
}

type rule struct {
	Alert, Expr string
	Annotations map[string]string
}

// rules returns the alert rules.
func rules(t *testing.T) []rule {
	t.Helper()
	var file struct {
		Groups []struct{ Rules []rule }
	}
	require.NoError(t, yaml.Unmarshal([]byte(read(t, rulesFile)), &file))
	var all []rule
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	require.Greater(t, len(all), 15)
	return all
}

var link = regexp.MustCompile(`\[([^]]*)\]\(([^)]*)\)`)

// action returns the annotation action of an alert, from its row in docs/monitoring.md. The pages of links are in brackets.
func action(t *testing.T, alert string) string {
	t.Helper()
	row := regexp.MustCompile("(?m)^\\| `" + alert + "` \\| [^|]* \\| (.*) \\|$").FindStringSubmatch(read(t, page))
	require.NotNil(t, row, "docs/monitoring.md has no row of %s", alert)
	text := link.ReplaceAllString(strings.ReplaceAll(row[1], "](#", "](monitoring.md#"), "$1 (docs/$2)")
	return strings.ReplaceAll(text, "`", "") + "."
}

func TestRules_PassTheirUnitTests(t *testing.T) {
	promtool(t, "check", "rules", rulesFile)
	promtool(t, "test", "rules", folder+"rules_test.yml")
}

func TestRules_EachAlertIsTestedAndDescribed(t *testing.T) {
	var file struct {
		Tests []struct {
			AlertRuleTest []struct {
				Alertname string
				ExpAlerts []any `yaml:"exp_alerts"`
			} `yaml:"alert_rule_test"`
		}
	}
	require.NoError(t, yaml.Unmarshal([]byte(read(t, folder+"rules_test.yml")), &file))
	fires, silent := map[string]bool{}, map[string]bool{}
	for _, group := range file.Tests {
		for _, test := range group.AlertRuleTest {
			if len(test.ExpAlerts) > 0 {
				fires[test.Alertname] = true
			} else {
				silent[test.Alertname] = true
			}
		}
	}
	for _, r := range rules(t) {
		require.True(t, fires[r.Alert], "no unit test has %s fire", r.Alert)
		require.True(t, silent[r.Alert], "no unit test has %s silent", r.Alert)
		require.Equal(t, action(t, r.Alert), r.Annotations["action"], r.Alert)
	}
}

// The configurations on the page are valid.
func TestPage_HasValidConfigurations(t *testing.T) {
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(read(t, page), -1)
	require.NotEmpty(t, blocks)
	for _, b := range blocks {
		path := filepath.Join(t.TempDir(), "prometheus.yml")
		require.NoError(t, os.WriteFile(path, []byte(b[1]), 0o600))
		promtool(t, "check", "config", "--syntax-only", path)
	}
}

type panel struct {
	ID         int
	Type       string
	Title      string
	GridPos    struct{ H, W, X, Y int }
	Datasource struct{ UID string }
	Targets    []struct {
		Expr, RefID string
		Datasource  struct{ UID string }
	}
}

func panels(t *testing.T) []panel {
	t.Helper()
	var dashboard struct{ Panels []panel }
	require.NoError(t, json.Unmarshal([]byte(read(t, folder+"dashboard.json")), &dashboard))
	require.NotEmpty(t, dashboard.Panels)
	return dashboard.Panels
}

// Panels have a title and queries, and do not overlap.
func TestDashboard_IsWellFormed(t *testing.T) {
	ids, cells := map[int]bool{}, map[[2]int]string{}
	for _, p := range panels(t) {
		require.False(t, ids[p.ID], "two panels have the id %d", p.ID)
		ids[p.ID] = true
		require.NotEmpty(t, p.Title)
		require.LessOrEqual(t, p.GridPos.X+p.GridPos.W, 24, p.Title)
		for x := range p.GridPos.W {
			for y := range p.GridPos.H {
				at := [2]int{p.GridPos.X + x, p.GridPos.Y + y}
				require.Empty(t, cells[at], "%s overlaps", p.Title)
				cells[at] = p.Title
			}
		}
		if p.Type == "row" {
			continue
		}
		require.NotEmpty(t, p.Targets, p.Title)
	}
}
