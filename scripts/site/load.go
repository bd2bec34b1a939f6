package main

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/parser"
	"github.com/yuin/goldmark/text"
)

// site has the pages by their paths in the repository, such as "docs/start.md".
type site struct {
	root  string
	pages map[string]*page
	files map[string]bool // other files that pages link to
}

// page is a parsed Markdown file.
type page struct {
	path    string
	title   string
	source  []byte
	tree    ast.Node
	anchors map[string]bool
	links   []*link
}

// link is a link to another place of the repository.
type link struct {
	node   *ast.Link
	line   int
	target string // a path in the repository
	anchor string
}

// others are the pages outside docs/ that belong to the site.
var others = []string{"README.md", "CONTRIBUTING.md"}

var markdown = goldmark.New(goldmark.WithExtensions(extension.Table), goldmark.WithParserOptions(parser.WithAutoHeadingID()))

// load reads the pages of a repository.
func load(root string) (*site, error) {
	s := &site{root: root, pages: map[string]*page{}, files: map[string]bool{}}
	names := others
	err := filepath.WalkDir(filepath.Join(root, "docs"), func(name string, d fs.DirEntry, err error) error {
		if err == nil && path.Ext(name) == ".md" {
			name, err = filepath.Rel(root, name)
			names = append(names, filepath.ToSlash(name))
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		source, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			return nil, err
		}
		s.pages[name] = parse(name, source)
	}
	return s, nil
}

// parse reads a page.
func parse(name string, source []byte) *page {
	ids := &anchors{seen: map[string]bool{}}
	p := &page{path: name, title: name, source: source, anchors: ids.seen}
	p.tree = markdown.Parser().Parse(text.NewReader(source), parser.WithContext(parser.NewContext(parser.WithIDs(ids))))
	line := 1
	_ = ast.Walk(p.tree, func(n ast.Node, entering bool) (ast.WalkStatus, error) {
		if !entering {
			return ast.WalkContinue, nil
		}
		if n.Type() == ast.TypeBlock && n.Lines().Len() > 0 {
			line = strings.Count(string(source[:n.Lines().At(0).Start]), "\n") + 1
		}
		switch n := n.(type) {
		case *ast.Heading:
			if n.Level == 1 && p.title == name {
				p.title = plain(n, source)
			}
		case *ast.Link:
			if l := p.link(n, line); l != nil {
				p.links = append(p.links, l)
			}
		}
		return ast.WalkContinue, nil
	})
	return p
}

// link resolves a link to a path in the repository. It returns nil for an external URL.
func (p *page) link(n *ast.Link, line int) *link {
	target := string(n.Destination)
	if strings.Contains(target, "://") || strings.HasPrefix(target, "mailto:") {
		return nil
	}
	target, anchor, _ := strings.Cut(target, "#")
	if target == "" {
		return &link{n, line, p.path, anchor}
	}
	return &link{n, line, path.Join(path.Dir(p.path), target), anchor}
}

// plain returns the text of a node without markup.
func plain(n ast.Node, source []byte) string {
	var b strings.Builder
	_ = ast.Walk(n, func(n ast.Node, entering bool) (ast.WalkStatus, error) {
		if t, ok := n.(*ast.Text); ok && entering {
			b.Write(t.Value(source))
			if t.SoftLineBreak() {
				b.WriteByte(' ')
			}
		}
		return ast.WalkContinue, nil
	})
	return b.String()
}
