// Command notices writes two files next to the built programs: the licences of the modules linked
// into them (THIRD_PARTY_NOTICES.txt) and a list of these modules in the CycloneDX format
// (sbom.json). Both are reproducible: they contain nothing about the time or the place of the build.
package main

import (
	"cmp"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"

	"etcd.alt/api/version"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: notices FOLDER PROGRAM...")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "notices:", err)
		os.Exit(1)
	}
}

func run(folder string, programs []string) error {
	main, modules, err := linked(folder, programs)
	if err != nil {
		return err
	}
	var notices strings.Builder
	if err := platform(&notices); err != nil {
		return err
	}
	for _, m := range modules {
		if err := licences(&notices, m); err != nil {
			return err
		}
	}
	if err := os.WriteFile(filepath.Join(folder, "THIRD_PARTY_NOTICES.txt"), []byte(notices.String()), 0o644); err != nil {
		return err
	}
	list, err := json.MarshalIndent(bill(main, modules), "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(folder, "sbom.json"), append(list, '\n'), 0o644)
}

// platform writes the licence of Go's standard library, and names the C library.
func platform(to io.Writer) error {
	out, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return fmt.Errorf("find Go: %w", err)
	}
	text, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(out)), "LICENSE"))
	if err != nil {
		return err
	}
	fmt.Fprintf(to, "==== Go standard library\n\n%s\n\n", strings.TrimSpace(string(text)))
	fmt.Fprint(to, "==== C library\n\nWith cgo, etcd is linked statically with the C library of the build machine. GNU libc is\nunder the LGPL 2.1 or later; to link etcd with another version of it, run make build.\n\n")
	return nil
}

// linked returns the build info of the first program, and the dependencies of all programs, sorted by
// path and without duplicates.
func linked(folder string, programs []string) (main *debug.BuildInfo, modules []debug.Module, err error) {
	seen := map[string]debug.Module{}
	for _, p := range programs {
		info, err := buildinfo.ReadFile(filepath.Join(folder, p))
		if err != nil {
			return nil, nil, err
		}
		main = cmp.Or(main, info)
		for _, m := range info.Deps {
			if m.Replace != nil {
				m = m.Replace
			}
			seen[m.Path] = *m
		}
	}
	for _, m := range seen {
		modules = append(modules, m)
	}
	slices.SortFunc(modules, func(a, b debug.Module) int { return cmp.Compare(a.Path, b.Path) })
	return main, modules, nil
}

var licenceFile = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)`)

// licences writes the licence files of a module. The module must be in the module cache.
func licences(to io.Writer, m debug.Module) error {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", m.Path).Output()
	if err != nil {
		return fmt.Errorf("find %s: %w", m.Path, err)
	}
	dir := strings.TrimSpace(string(out))
	if dir == "" {
		return fmt.Errorf("%s is not in the module cache: run 'go mod download'", m.Path)
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	found := false
	for _, f := range files {
		if f.IsDir() || !licenceFile.MatchString(f.Name()) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, f.Name()))
		if err != nil {
			return err
		}
		found = true
		fmt.Fprintf(to, "==== %s %s: %s\n\n%s\n\n", m.Path, m.Version, f.Name(), strings.TrimSpace(string(text)))
	}
	if !found {
		return errors.New(m.Path + " has no licence file")
	}
	return nil
}

// The parts of CycloneDX 1.5 that are written.
type (
	billOfMaterials struct {
		Format     string      `json:"bomFormat"`
		Spec       string      `json:"specVersion"`
		Version    int         `json:"version"`
		Metadata   metadata    `json:"metadata"`
		Components []component `json:"components"`
	}
	metadata struct {
		Component component `json:"component"`
	}
	component struct {
		Type       string     `json:"type"`
		Name       string     `json:"name"`
		Version    string     `json:"version"`
		URL        string     `json:"purl"`
		Properties []property `json:"properties,omitempty"`
	}
	property struct {
		Name  string `json:"name"`
		Value string `json:"value"`
	}
)

// bill lists the modules, and the standard library under the name that scanners use.
func bill(main *debug.BuildInfo, modules []debug.Module) billOfMaterials {
	b := billOfMaterials{Format: "CycloneDX", Spec: "1.5", Version: 1}
	b.Metadata.Component = module("application", debug.Module{Path: main.Main.Path, Version: version.Server})
	library, _, _ := strings.Cut(strings.TrimPrefix(main.GoVersion, "go"), " ")
	b.Components = append(b.Components, module("library", debug.Module{Path: "stdlib", Version: library}))
	for _, m := range modules {
		b.Components = append(b.Components, module("library", m))
	}
	return b
}

func module(kind string, m debug.Module) component {
	c := component{Type: kind, Name: m.Path, Version: m.Version, URL: "pkg:golang/" + m.Path + "@" + m.Version}
	if m.Sum != "" {
		c.Properties = []property{{"go.sum", m.Sum}}
	}
	return c
}
