// Package display writes tables and sizes for terminals.
package display

import (
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// Table has rows of cells under a header. It is drawn with borders. The header is centred and
// in upper case, and the cells are right-aligned.
type Table struct {
	Header []string
	Rows   [][]string
}

// Write draws the table.
func (t Table) Write(w io.Writer) {
	widths := make([]int, len(t.Header))
	for _, row := range append([][]string{t.Header}, t.Rows...) {
		for i, cell := range row {
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	rule := func(left, middle, right string) {
		var parts []string
		for _, n := range widths {
			parts = append(parts, strings.Repeat("─", n+2))
		}
		fmt.Fprintln(w, left+strings.Join(parts, middle)+right)
	}
	line := func(cells []string, align func(cell string, width int) string) {
		var parts []string
		for i, cell := range cells {
			parts = append(parts, " "+align(cell, widths[i])+" ")
		}
		fmt.Fprintln(w, "│"+strings.Join(parts, "│")+"│")
	}
	rule("┌", "┬", "┐")
	line(t.Header, func(cell string, width int) string {
		free := width - utf8.RuneCountInString(cell)
		return strings.Repeat(" ", free/2) + strings.ToUpper(cell) + strings.Repeat(" ", free-free/2)
	})
	rule("├", "┼", "┤")
	for _, row := range t.Rows {
		line(row, func(cell string, width int) string {
			return strings.Repeat(" ", width-utf8.RuneCountInString(cell)) + cell
		})
	}
	rule("└", "┴", "┘")
}
