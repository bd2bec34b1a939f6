package main

import (
	"strings"

	"github.com/yuin/goldmark/v2/ast"
)

// section is an entry of the search index: a heading and the text below it.
type section struct {
	Page    string `json:"page"`
	Heading string `json:"heading"`
	Address string `json:"address"`
	Text    string `json:"text"`
}

// sections returns the search index: the text of all pages, split at the headings below level 1.
func (s *site) sections() []section {
	var all []section
	for _, p := range s.sorted() {
		address := s.address(p.path)
		now := section{Page: p.title, Heading: p.title, Address: address}
		var text strings.Builder
		end := func() {
			now.Text = strings.Join(strings.Fields(text.String()), " ")
			all = append(all, now)
			text.Reset()
		}
		for n := p.tree.FirstChild(); n != nil; n = n.NextSibling() {
			if h, ok := n.(*ast.Heading); ok && h.Level > 1 {
				end()
				now = section{Page: p.title, Heading: plain(h, p.source), Address: address + "#" + p.anchor(h)}
				continue
			}
			p.words(&text, n)
		}
		end()
	}
	return all
}

// words appends the text of n and its descendants, including code but not HTML comments.
func (p *page) words(to *strings.Builder, n ast.Node) {
	_ = ast.Walk(n, func(n ast.Node, entering bool) (ast.WalkStatus, error) {
		if entering {
			to.WriteString(ownText(n, p.source))
		} else {
			to.WriteByte(' ')
		}
		return ast.WalkContinue, nil
	})
}
