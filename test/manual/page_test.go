package manual

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/yuin/goldmark/v2/ast"
	"github.com/yuin/goldmark/v2/extension"
	tables "github.com/yuin/goldmark/v2/extension/ast"
	"github.com/yuin/goldmark/v2/parser"
	"github.com/yuin/goldmark/v2/text"
)

// step is a block of a page that the runner uses.
type step struct {
	line int    // where it begins
	kind string // of the comment before the block, "run" for commands without one
	arg  string // behind the colon of the comment
	text string
}

// page is a page of the manual, read.
type page struct {
	steps []step
	slow  bool
}

// hasProxy reports whether a page starts a proxy. The binary of the test is none.
func (p *page) hasProxy() bool {
	return slices.ContainsFunc(p.steps, func(s step) bool {
		return strings.Contains(s.text, "etcd gateway") || strings.Contains(s.text, "etcd grpc-proxy")
	})
}

// marks are the comments that change what is done with the next block.
var marks = []string{"output", "fails", "background", "machines", "on", "file", "not run", "commands"}

// languages has the kinds of fenced blocks. Others are not used.
var languages = map[string]string{"sh": "run", "text": "output"}

// generated are the comments that other tests use.
var generated = regexp.MustCompile(`^(end of )?(settings|feature gates|compatibility)$`)

// read reads the steps of a page.
func read(path string) (*page, error) {
	source, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	p := &page{}
	var mark *step // the last comment, until a block follows
	add := func(n *ast.CodeBlock, kind string) {
		s := step{kind: kind, line: lineOf(source, n.Value), text: n.Value.Str(source)}
		if mark != nil {
			s.kind, s.arg = mark.kind, mark.arg
			mark = nil
		}
		if s.kind != "" {
			p.steps = append(p.steps, s)
		}
	}
	err = ast.Walk(parser.New(parser.WithExtensions(extension.NewTableParser())).Parse(source), func(n ast.Node, entering bool) (ast.WalkStatus, error) {
		if !entering {
			return ast.WalkContinue, nil
		}
		switch n := n.(type) {
		case *ast.CodeBlock:
			if language, _ := n.Language(source); n.CodeBlockKind == ast.CodeBlockKindFenced {
				add(n, languages[language])
			} else {
				add(n, "run")
			}
		case *tables.Table:
			if mark != nil && mark.kind == "commands" {
				p.steps = append(p.steps, step{kind: "run", line: mark.line, text: firstColumn(source, n)})
				mark = nil
			}
		case *ast.HTMLBlock:
			comment, isComment := comment(source, n)
			if !isComment {
				return ast.WalkContinue, fmt.Errorf("%s:%d: HTML that is no comment", path, lineOf(source, n.Value))
			}
			if mark != nil {
				return ast.WalkContinue, fmt.Errorf("%s:%d: no block follows <!-- %s -->", path, mark.line, mark.kind)
			}
			kind, arg, _ := strings.Cut(comment, ":")
			first, commands, hidden := strings.Cut(comment, "\n")
			switch {
			case hidden && strings.HasPrefix(first, "run"):
				s := step{kind: "run", line: lineOf(source, n.Value), text: commands + "\n"}
				if kind, arg, on := strings.Cut(strings.TrimSpace(strings.TrimPrefix(first, "run")), ":"); on {
					s.kind, s.arg = kind, strings.TrimSpace(arg)
				}
				p.steps = append(p.steps, s)
			case comment == "slow":
				p.slow = true
			case slices.Contains(marks, kind):
				mark = &step{kind: kind, arg: strings.TrimSpace(arg), line: lineOf(source, n.Value)}
			case !generated.MatchString(comment):
				return ast.WalkContinue, fmt.Errorf("%s:%d: unknown comment %q", path, lineOf(source, n.Value), comment)
			}
		}
		return ast.WalkContinue, nil
	})
	if err == nil && mark != nil {
		err = fmt.Errorf("%s:%d: no block follows <!-- %s -->", path, mark.line, mark.kind)
	}
	return p, err
}

// firstColumn returns the commands in the first column of a table.
func firstColumn(source []byte, table *tables.Table) string {
	var b strings.Builder
	for row := table.LastChild().FirstChild(); row != nil; row = row.NextSibling() {
		for n := row.FirstChild().FirstChild(); n != nil; n = n.NextSibling() {
			if code, ok := n.(*ast.CodeSpan); ok {
				b.WriteString(code.Value.Value(source) + "\n")
			}
		}
	}
	return b.String()
}

// lineOf returns the number of the first of the lines, or 0 if there is none.
func lineOf(source []byte, lines text.Lines) int {
	if len(lines.Segments()) == 0 {
		return 0
	}
	return strings.Count(string(source[:lines.Segments()[0].Start]), "\n") + 1
}

// comment returns the text of an HTML comment.
func comment(source []byte, n *ast.HTMLBlock) (string, bool) {
	all, opened := strings.CutPrefix(strings.TrimSpace(n.Value.Str(source)), "<!--")
	all, closed := strings.CutSuffix(all, "-->")
	return strings.TrimSpace(all), opened && closed
}
