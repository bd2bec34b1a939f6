package packages

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"

	"etcd.alt/server"
)

// A deployed member is a command line and its variables, as a container has them.
type deployed struct {
	name string
	args []string // the program is not among them
	env  []string
}

// composeMembers returns the members in compose.yaml.
func composeMembers(t *testing.T) []deployed {
	t.Helper()
	var file struct {
		Services map[string]struct {
			Environment map[string]string
		}
	}
	read(t, "../../packaging/compose.yaml", &file)
	var all []deployed
	for i := 1; i <= len(file.Services); i++ {
		m := deployed{name: fmt.Sprintf("etcd%d", i)}
		for k, v := range file.Services[m.name].Environment {
			m.env = append(m.env, k+"="+v)
		}
		all = append(all, m)
	}
	return all
}

// kubernetesMembers returns the pods of the StatefulSet, in the namespace default.
func kubernetesMembers(t *testing.T) []deployed {
	t.Helper()
	var file struct {
		Spec struct {
			Replicas int
			Template struct {
				Spec struct {
					Containers []struct{ Command []string }
				}
			}
		}
	}
	read(t, "../../packaging/kubernetes/statefulset.yaml", &file)
	command := file.Spec.Template.Spec.Containers[0].Command
	require.Equal(t, "etcd", command[0])
	var all []deployed
	for i := range file.Spec.Replicas {
		m := deployed{name: fmt.Sprintf("etcd-%d", i)}
		fill := strings.NewReplacer("$(POD)", m.name, "$(NAMESPACE)", "default")
		for _, arg := range command[1:] {
			m.args = append(m.args, fill.Replace(arg))
		}
		all = append(all, m)
	}
	return all
}

func read(t *testing.T, file string, into any) {
	t.Helper()
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, yaml.Unmarshal(text, into))
}

func TestContainers_HaveValidSettings(t *testing.T) {
	for kind, members := range map[string][]deployed{"compose": composeMembers(t), "kubernetes": kubernetesMembers(t)} {
		require.Len(t, members, 3, kind)
		for _, m := range members {
			c, warnings, err := server.Parse(m.args, m.env, io.Discard)
			require.NoError(t, err, m.name)
			require.Empty(t, warnings, m.name)
			require.NoError(t, c.Validate(), m.name)
			require.Equal(t, m.name, c.Name)
			require.Contains(t, c.InitialCluster, m.name+"=")
		}
	}
}

// kustomize adds the labels of the base to the selectors of the services and of the StatefulSet, and to no others. A budget without
// a selector protects no pod.
func TestKubernetes_SelectorsFindThePods(t *testing.T) {
	const base = "../../packaging/kubernetes/"
	type selector struct {
		MatchLabels map[string]string `yaml:"matchLabels"`
	}
	var all struct {
		Labels []struct{ Pairs map[string]string }
	}
	read(t, base+"kustomization.yaml", &all)
	require.Len(t, all.Labels, 1)
	var budget struct{ Spec struct{ Selector selector } }
	read(t, base+"disruption.yaml", &budget)
	require.Equal(t, all.Labels[0].Pairs, budget.Spec.Selector.MatchLabels)
	var set struct {
		Spec struct {
			Template struct {
				Spec struct {
					Spread []struct {
						Selector selector `yaml:"labelSelector"`
					} `yaml:"topologySpreadConstraints"`
				}
			}
		}
	}
	read(t, base+"statefulset.yaml", &set)
	require.Len(t, set.Spec.Template.Spec.Spread, 1)
	require.Equal(t, all.Labels[0].Pairs, set.Spec.Template.Spec.Spread[0].Selector.MatchLabels)
}

// The overlay in docs/install.md has the resources of the base, in its namespace and with its image.
func TestKustomize_BuildsTheOverlayOfTheDocumentation(t *testing.T) {
	if _, err := exec.LookPath("kubectl"); err != nil {
		t.Skip(err)
	}
	page, err := os.ReadFile("../../docs/install.md")
	require.NoError(t, err)
	_, overlay, ok := strings.Cut(string(page), "```yaml\n")
	require.True(t, ok)
	overlay, _, _ = strings.Cut(overlay, "```")
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(dir+"/kustomization.yaml", []byte(overlay), 0o600))
	require.NoError(t, os.CopyFS(dir+"/etcd.alt/packaging/kubernetes", os.DirFS("../../packaging/kubernetes")))
	out, err := exec.Command("kubectl", "kustomize", dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Equal(t, 4, strings.Count(string(out), "\n  namespace: shop\n"), "%s", out)
	require.Contains(t, string(out), "image: registry.example.com/etcd.alt:3.7.1\n")
}

var variable = regexp.MustCompile(`(?m)^#(ETCD_[A-Z_]+)="(.*)"$`)

// The comments in /etc/default/etcd show variables of etcd with their defaults.
func TestServiceSettings_AreDefaults(t *testing.T) {
	text, err := os.ReadFile("../../packaging/etcd.default")
	require.NoError(t, err)
	variables := variable.FindAllStringSubmatch(string(text), -1)
	require.Greater(t, len(variables), 20)
	var environ []string
	for _, v := range variables {
		if v[1] != "ETCD_NAME" && v[1] != "ETCD_DATA_DIR" { // the unit sets them
			environ = append(environ, v[1]+"="+v[2])
		}
	}
	c, warnings, err := server.Parse(nil, environ, io.Discard)
	require.NoError(t, err)
	require.Empty(t, warnings)
	got, want := reflect.ValueOf(*c), reflect.ValueOf(*server.Default())
	for i := range got.NumField() {
		if field := got.Type().Field(i); field.IsExported() && field.Type.Kind() != reflect.Func {
			require.Equal(t, want.Field(i).Interface(), got.Field(i).Interface(), field.Name)
		}
	}
}
