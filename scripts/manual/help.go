package main

import (
	"regexp"
	"strings"
)

// A block is a part of a help text.
type block struct {
	kind kind
	// term is the command, flag or line that text explains. Blocks of the kind item have one.
	term string
	text string
}

// isHelpFlag reports whether the block explains --help.
func (b block) isHelpFlag() bool { return strings.TrimSuffix(b.term, "[=true|false]") == "-h, --help" }

type kind int

const (
	paragraph kind = iota
	heading
	item
	// verbatim is an indented line without an explanation, such as an example.
	verbatim
)

var (
	headingLine = regexp.MustCompile(`^([A-Z][^:]*):$`)
	// columns is an indented line with two columns.
	columns = regexp.MustCompile(`^ +(\S.*?)  +(\S.*)$`)
)

// parse divides a help text into blocks. Terms have their text in a second column, or in the lines below
// with a deeper indent.
func parse(help string) []block {
	var blocks []block
	lines := strings.Split(strings.TrimRight(help, "\n"), "\n")
	open := false // the last block is a paragraph that goes on
	gap := false  // there was an empty line before this one
	for i := 0; i < len(lines); i++ {
		line := lines[i]
		depth := indent(line)
		switch match := columns.FindStringSubmatch(line); {
		case strings.TrimSpace(line) == "":
			open, gap = false, true
			continue
		case headingLine.MatchString(line):
			blocks = append(blocks, block{kind: heading, text: strings.TrimSuffix(line, ":")})
		case depth == 0 && open:
			blocks[len(blocks)-1].text += " " + line
			gap = false
			continue
		case depth == 0:
			blocks = append(blocks, block{kind: paragraph, text: line})
			open, gap = true, false
			continue
		case match != nil:
			blocks = append(blocks, block{kind: item, term: match[1], text: match[2]})
		default:
			var text []string
			for i+1 < len(lines) && indent(lines[i+1]) > depth {
				i++
				text = append(text, strings.TrimSpace(lines[i]))
			}
			if len(text) == 0 {
				if last := len(blocks) - 1; gap && last >= 0 && blocks[last].kind == verbatim {
					blocks = append(blocks, block{kind: verbatim})
				}
				blocks = append(blocks, block{kind: verbatim, text: strings.TrimSpace(line)})
				break
			}
			blocks = append(blocks, block{kind: item, term: strings.TrimSpace(line), text: strings.Join(text, " ")})
		}
		open, gap = false, false
	}
	return blocks
}

// indent returns the number of spaces before the text of a line; 0 for an empty line.
func indent(line string) int {
	text := strings.TrimLeft(line, " ")
	if text == "" {
		return 0
	}
	return len(line) - len(text)
}

// section returns the blocks of the first section with one of the titles, without its heading.
func section(blocks []block, titles ...string) []block {
	for i, b := range blocks {
		if b.kind != heading {
			continue
		}
		for _, title := range titles {
			if b.text != title {
				continue
			}
			end := i + 1
			for end < len(blocks) && blocks[end].kind != heading {
				end++
			}
			return blocks[i+1 : end]
		}
	}
	return nil
}
