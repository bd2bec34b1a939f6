package rooms

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A check of the types takes seconds, and a build for another platform takes minutes. The check finds missing functions,
// fields of system calls with other types, and constants that overflow an int of 32 bits.
func TestPrograms_HaveNoTypeErrorsOnOtherPlatforms(t *testing.T) {
	for _, platform := range []string{"linux/386", "linux/arm", "linux/s390x", "darwin/arm64", "windows/amd64"} {
		t.Run(platform, func(t *testing.T) {
			goos, goarch, _ := strings.Cut(platform, "/")
			fset := token.NewFileSet()
			checked := map[string]*types.Package{"unsafe": types.Unsafe}
			// "go list -deps" prints each package after its imports.
			for _, p := range list(t, []string{"GOOS=" + goos, "GOARCH=" + goarch, "CGO_ENABLED=0"}, "-deps", "etcd.alt/cmd/...", "etcd.alt/client/...", "etcd.alt/embed") {
				if checked[p.ImportPath] != nil {
					continue
				}
				var files []*ast.File
				for _, name := range p.GoFiles {
					file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
					require.NoError(t, err)
					files = append(files, file)
				}
				config := types.Config{
					Sizes:            types.SizesFor("gc", goarch),
					IgnoreFuncBodies: !strings.HasPrefix(p.ImportPath, "etcd.alt/"),
					Importer:         importer(func(path string) *types.Package { return checked[cmp.Or(p.ImportMap[path], path)] }),
				}
				var err error
				checked[p.ImportPath], err = config.Check(p.ImportPath, fset, files, nil)
				require.NoError(t, err)
			}
			require.Contains(t, checked, "etcd.alt/server")
		})
	}
}

// importer implements types.Importer for packages that were checked before.
type importer func(path string) *types.Package

func (i importer) Import(path string) (*types.Package, error) { return i(path), nil }
