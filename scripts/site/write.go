package main

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"fmt"
	"html/template"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/yuin/goldmark/v2/ast"
	"github.com/yuin/goldmark/v2/extension"
	"github.com/yuin/goldmark/v2/renderer/html"
	"github.com/yuin/goldmark/v2/text"
)

var (
	//go:embed page.html
	layout string
	//go:embed style.css
	style []byte
	//go:embed site.js
	code []byte
)

var pageTemplate = template.Must(template.New("page").Parse(layout))

// index is the page with the groups of the navigation.
const index = "docs/README.md"

// sorted returns the pages in the order of their paths.
func (s *site) sorted() []*page {
	var all []*page
	for _, name := range slices.Sorted(maps.Keys(s.pages)) {
		all = append(all, s.pages[name])
	}
	return all
}

// address returns the path on the site for a file of the repository. The pages in docs/ are at the site's root.
func (s *site) address(file string) string {
	name, inDocs := strings.CutPrefix(file, "docs/")
	switch {
	case s.pages["docs/"+name] != nil && inDocs:
	case name == "docs":
		return "index.html"
	default:
		name = "source/" + name
	}
	switch {
	case name == "README.md":
		return "index.html"
	case path.Ext(name) == ".md":
		return strings.TrimSuffix(name, ".md") + ".html"
	case s.files[file]:
		return name + ".txt"
	}
	return "index.html" // a folder
}

// relative returns the relative URL between two addresses of the site.
func relative(from, to string) string {
	return strings.Repeat("../", strings.Count(from, "/")) + to
}

// entry is a line of the navigation.
type entry struct {
	Title, Address string
	Here           bool
}

// group is a part of the navigation.
type group struct {
	Title   string
	Entries []entry
}

// write writes the site into a folder.
func (s *site) write(to string) error {
	for _, p := range s.sorted() {
		if err := s.writePage(to, p); err != nil {
			return fmt.Errorf("%s: %w", p.path, err)
		}
	}
	for name := range s.files {
		content, err := os.ReadFile(filepath.Join(s.root, name))
		if err != nil {
			return err
		}
		if err := save(to, s.address(name), content); err != nil {
			return err
		}
	}
	images, err := filepath.Glob(filepath.Join(s.root, "docs", "*.svg"))
	if err != nil {
		return err
	}
	for _, name := range images {
		content, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		if err := save(to, filepath.Base(name), content); err != nil {
			return err
		}
	}
	sections, err := json.Marshal(s.sections())
	if err != nil {
		return err
	}
	// The search index is a script, because a page that is opened from disk cannot fetch JSON.
	if err := save(to, "sections.js", fmt.Appendf(nil, "const sections = %s;\n", sections)); err != nil {
		return err
	}
	if err := save(to, "site.js", code); err != nil {
		return err
	}
	return save(to, "style.css", style)
}

func save(folder, name string, content []byte) error {
	name = filepath.Join(folder, filepath.FromSlash(name))
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	return os.WriteFile(name, content, 0o644)
}

func (s *site) writePage(folder string, p *page) error {
	here := s.address(p.path)
	for _, l := range p.links {
		to := relative(here, s.address(l.target))
		if l.anchor != "" {
			to += "#" + l.anchor
		}
		l.node.Destination = text.NewSingleLineValueFromString(to, text.IdentityDecoder)
		if target := s.pages[l.target]; target != nil && plain(l.node, p.source) == path.Base(l.target) { // replace a file name as link text by the page's title
			l.node.RemoveChildren()
			l.node.AppendChild(ast.NewText(text.NewSingleLineValueFromString(target.title, text.IdentityDecoder)))
		}
	}
	var body, out bytes.Buffer
	if err := html.New(html.WithExtensions(extension.NewTableHTMLRenderer())).Render(&body, p.source, p.tree); err != nil {
		return err
	}
	err := pageTemplate.Execute(&out, map[string]any{
		"Title": p.title, "Top": strings.Repeat("../", strings.Count(here, "/")), "Groups": s.navigation(p), "Parts": parts(p), "Body": template.HTML(body.String()),
	})
	if err != nil {
		return err
	}
	return save(folder, here, out.Bytes())
}

// parts returns the headings of the second level.
func parts(p *page) []entry {
	var all []entry
	for n := p.tree.FirstChild(); n != nil; n = n.NextSibling() {
		if h, ok := n.(*ast.Heading); ok && h.Level == 2 {
			all = append(all, entry{Title: plain(h, p.source), Address: "#" + p.anchor(h)})
		}
	}
	return all
}

// navigation returns the groups of the index: its headings, with the pages that are linked below them. A page
// appears only in the first group that links to it. Pages of docs/ that no group links to form a last group.
func (s *site) navigation(here *page) []group {
	seen := map[string]bool{index: true}
	add := func(to *group, name string) {
		if p := s.pages[name]; p != nil && !seen[name] {
			seen[name] = true
			to.Entries = append(to.Entries, entry{p.title, relative(s.address(here.path), s.address(name)), p == here})
		}
	}
	var groups []group
	first := s.pages[index]
	_ = ast.Walk(first.tree, func(n ast.Node, entering bool) (ast.WalkStatus, error) {
		switch n := n.(type) {
		case *ast.Heading:
			if entering && n.Level == 2 {
				groups = append(groups, group{Title: plain(n, first.source)})
			}
		case *ast.Link:
			if entering && len(groups) > 0 {
				for _, l := range first.links {
					if l.node == n {
						add(&groups[len(groups)-1], l.target)
					}
				}
			}
		}
		return ast.WalkContinue, nil
	})
	rest := group{Title: "Other pages"}
	for _, p := range s.sorted() {
		if strings.HasPrefix(p.path, "docs/") {
			add(&rest, p.path)
		}
	}
	if len(rest.Entries) > 0 {
		groups = append(groups, rest)
	}
	return groups
}
