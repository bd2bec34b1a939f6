package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"golang.org/x/term"

	"etcd.alt/internal/display"
)

// firstPause is the time between the first two polls of the members. Rates are known only after the second.
const firstPause = time.Second

func (t *tool) topCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "top [options]",
		Short: "Show the members and their load, again and again",
		Long: `Show a table of all members: requests a second, their latency (99%), the leader,
how many entries a member lags behind, sizes, watchers and memory. On a terminal it
is refreshed until a signal arrives; otherwise it is printed once. What a member does
not tell is shown as "-".`,
		Args: cobra.NoArgs,
	}
	count := cmd.Flags().IntP("count", "n", 0, "number of tables (0: one, or no limit on a terminal)")
	pause := cmd.Flags().Duration("interval", 2*time.Second, "time between two tables")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case *count < 0:
			return badArguments("--count must not be negative, got %d", *count)
		case *pause < 100*time.Millisecond:
			return badArguments("--interval must be at least 100ms, got %v", *pause)
		}
		ctx := cmd.Context()
		endpoints, err := t.endpoints(ctx)
		if err != nil {
			return err
		}
		c, err := t.connectTo(ctx, endpoints)
		if err != nil {
			return err
		}
		defer c.Close()
		board := newBoard(t, c, endpoints, *pause)
		defer board.close()
		return t.runTop(ctx, board, *count, *pause)
	}
	return cmd
}

var errNoMember = errors.New("no member answers")

// runTop shows the table count times. If count is 0, there is no limit on a terminal; other outputs get one table.
// A signal is an error unless there is no limit.
func (t *tool) runTop(ctx context.Context, b *board, count int, pause time.Duration) error {
	live, terminal := t.stdout.(*screen)
	if !terminal && count == 0 {
		count = 1
	}
	switch {
	case t.global.format != "simple":
		live = nil
	case terminal && !t.global.debug:
		t.level.SetLevel(zap.FatalLevel) // log lines would shift the table, which shows the errors anyway
	}
	signalled := func() error {
		if count == 0 {
			return nil
		}
		return ctx.Err()
	}
	height := 0 // lines of the table that was drawn last
	for n := 0; ; {
		began := time.Now()
		rows := b.look(ctx)
		if ctx.Err() != nil {
			return signalled()
		}
		wait := pause
		switch first := b.looks == 1; {
		case live != nil:
			frame, lines := frameOf(live, rows)
			if height > 0 {
				frame = fmt.Sprintf("\r\033[%dA\033[J", height) + frame
			}
			live.control(frame)
			height = lines
			if first {
				wait = firstPause
			} else {
				n++
			}
		case first:
			wait = firstPause
		default:
			if err := t.show(t.shownTop(rows)); err != nil {
				return err
			}
			n++
		}
		if count > 0 && n == count {
			if !b.answered {
				return errNoMember
			}
			return nil
		}
		if !sleepUntil(ctx, began.Add(wait)) {
			return signalled()
		}
	}
}

var topHeader = []string{"Name", "Endpoint", "State", "Req/s", "Latency", "Index", "Lag", "Size", "Quota", "Watchers", "Memory", "Errors"}

func (r *topRow) cells() []string {
	number := func(n *float64, text func(float64) string) string {
		if n == nil {
			return "-"
		}
		return text(*n)
	}
	whole := func(n float64) string { return fmt.Sprintf("%.0f", n) }
	size := func(n float64) string { return display.Size(int64(n)) }
	return []string{
		cmp.Or(printable(r.Name), "-"), printable(strings.TrimPrefix(r.Endpoint, "http://")), r.State,
		number(r.Requests, func(n float64) string {
			if n > 0 && n < 10 {
				return fmt.Sprintf("%.1f", n)
			}
			return whole(n)
		}),
		number(r.Latency, func(n float64) string { return shortDuration(time.Duration(n * float64(time.Second))) }),
		number(r.Index, whole), number(r.Lag, whole), number(r.Size, size),
		number(r.Quota, func(n float64) string { return fmt.Sprintf("%.0f%%", 100*n) }),
		number(r.Watchers, whole), number(r.Memory, size), printable(strings.Join(r.Errors, ", ")),
	}
}

// shortDuration formats a duration with three significant digits.
func shortDuration(d time.Duration) string {
	for unit := time.Duration(1); ; unit *= 10 {
		if d/unit < 1000 {
			return d.Round(unit).String()
		}
	}
}

func (t *tool) shownTop(rows []*topRow) shown {
	cells := func() (all [][]string) {
		for _, r := range rows {
			all = append(all, r.cells())
		}
		return all
	}
	return shown{
		simple: func(w io.Writer) {
			for _, line := range columns(append([][]string{topHeader}, cells()...)) {
				fmt.Fprintln(w, line)
			}
		},
		table: func() display.Table { return display.Table{Header: topHeader, Rows: cells()} },
		json: func() any {
			return struct {
				Time    time.Time `json:"time"`
				Members []*topRow `json:"members"`
			}{time.Now().Round(time.Millisecond), rows}
		},
	}
}

// columns returns lines in which the cells of a column have the same width. The first three columns and the last one
// are aligned to the left.
func columns(rows [][]string) []string {
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], len([]rune(cell)))
		}
	}
	var lines []string
	for _, row := range rows {
		var parts []string
		for i, cell := range row {
			space := strings.Repeat(" ", widths[i]-len([]rune(cell)))
			if i < 3 || i == len(row)-1 {
				parts = append(parts, cell+space)
			} else {
				parts = append(parts, space+cell)
			}
		}
		lines = append(lines, strings.TrimRight(strings.Join(parts, "  "), " "))
	}
	return lines
}

// frameOf returns the table for a terminal, cut to its size, and the number of lines.
func frameOf(s *screen, rows []*topRow) (frame string, lines int) {
	width, height, err := term.GetSize(int(s.file.Fd()))
	if err != nil || width <= 0 || height <= 1 {
		width, height = 200, 1000
	}
	colours := []string{bold}
	cells := [][]string{topHeader}
	for _, r := range rows {
		colour := ""
		switch {
		case r.State == stateDown:
			colour = red
		case len(r.Errors) > 0:
			colour = yellow
		case r.State == stateLeader:
			colour = green
		}
		colours, cells = append(colours, colour), append(cells, r.cells())
	}
	var b strings.Builder
	for i, line := range columns(cells) {
		if lines == height-1 {
			break
		}
		if text := []rune(line); len(text) > width {
			line = string(text[:width])
		}
		if s.colour && colours[i] != "" {
			line = colours[i] + line + plain
		}
		b.WriteString(line + "\n")
		lines++
	}
	return b.String(), lines
}
