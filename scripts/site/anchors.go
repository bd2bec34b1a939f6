package main

import (
	"bytes"
	"unicode"

	"github.com/yuin/goldmark/v2/ast"
)

// anchors makes the anchors of headings as GitHub does, so that links work there and on the site.
type anchors struct{}

// Generate implements parser.IDGenerator. The parser appends a number to a repeated anchor.
func (anchors) Generate(heading []byte, _ ast.NodeKind) []byte {
	return bytes.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-', r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, bytes.TrimSpace(heading))
}

// anchor returns the anchor of a heading of the page.
func (p *page) anchor(h *ast.Heading) string {
	id, _ := h.Attribute("id")
	return id.Value(p.source)
}
