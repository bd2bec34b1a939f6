package main

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/yuin/goldmark/v2/ast"
	"github.com/yuin/goldmark/v2/extension"
	"github.com/yuin/goldmark/v2/parser"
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
	p := &page{path: name, title: name, source: source, anchors: map[string]bool{}}
	p.tree = parser.New(parser.WithExtensions(extension.NewTableParser()), parser.WithAutoHeadingID(), parser.WithIDGenerator(anchors{})).Parse(source)
	_ = ast.Walk(p.tree, func(n ast.Node, entering bool) (ast.WalkStatus, error) {
		if !entering {
			return ast.WalkContinue, nil
		}
		switch n := n.(type) {
		case *ast.Heading:
			p.anchors[p.anchor(n)] = true
			if n.Level == 1 && p.title == name {
				p.title = plain(n, source)
			}
		case *ast.Link:
			if l := p.link(n); l != nil {
				p.links = append(p.links, l)
			}
		}
		return ast.WalkContinue, nil
	})
	return p
}

// link resolves a link to a path in the repository. It returns nil for an external URL.
func (p *page) link(n *ast.Link) *link {
	target := n.Destination.Value(p.source)
	if strings.Contains(target, "://") || strings.HasPrefix(target, "mailto:") {
		return nil
	}
	line := bytes.Count(p.source[:n.Pos()], []byte("\n")) + 1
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
		if entering {
			b.WriteString(ownText(n, source))
		}
		return ast.WalkContinue, nil
	})
	return b.String()
}

// ownText returns the text or code of a node, without that of its descendants.
func ownText(n ast.Node, source []byte) string {
	switch n := n.(type) {
	case *ast.Text:
		if n.SoftLineBreak() {
			return n.Value.Value(source) + " "
		}
		return n.Value.Value(source)
	case *ast.CodeSpan:
		return n.Value.Value(source)
	case *ast.CodeBlock:
		return n.Value.Str(source)
	}
	return ""
}
