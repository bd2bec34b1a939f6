package ctl

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/spf13/pflag"
)

// watchInteractive executes the lines of stdin until a signal arrives. The end of stdin is an
// error.
func (t *tool) watchInteractive(ctx context.Context) error {
	c, err := t.reach(ctx)
	if err != nil {
		return endedBy(ctx, err)
	}
	defer c.Close()
	var following sync.WaitGroup
	defer following.Wait()
	session, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	lines := t.lines(session)
	w := &watching{t: t, c: c}
	for {
		select {
		case <-session.Done():
			if ctx.Err() != nil {
				return nil // ended by a signal
			}
			return context.Cause(session)
		case line := <-lines:
			if line.err != nil {
				return endedBy(ctx, badInput("Error reading watch request line: %w", line.err))
			}
			request, err := t.parseWatchLine(line.text)
			var invalid *invalidLine
			switch {
			case errors.As(err, &invalid):
				fmt.Fprintf(t.stderr, "Invalid command %s (%s)\n", line.text, invalid.why)
			case err != nil:
				return err
			case request == nil:
				c.RequestProgress()
			default:
				follow := w.begin(session, *request)
				following.Go(func() {
					// The other watches go on if one is cancelled.
					if err := follow(); err != nil && !errors.Is(err, errWatchCanceled) {
						fail(err)
					}
				})
			}
		}
	}
}

// inputLine is a line of stdin, or the error of reading it.
type inputLine struct {
	text string
	err  error
}

// lines sends the lines of stdin on the returned channel until a read fails or ctx ends. A pending read may outlive
// ctx, but the process exits soon.
func (t *tool) lines(ctx context.Context) <-chan inputLine {
	out := make(chan inputLine)
	limit := writtenLonger * t.requestLimit()
	go func() {
		for {
			text, err := t.readLine(limit)
			select {
			case out <- inputLine{text, err}:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return out
}

// invalidLine is the error of a line that is reported and ignored.
type invalidLine struct{ why string }

func (i *invalidLine) Error() string { return i.why }

// parseWatchLine parses a line. It returns a watch, or nil for the "progress" command. Errors other than *invalidLine
// end the program.
func (t *tool) parseWatchLine(line string) (*watchRequest, error) {
	args, err := splitArguments(line)
	switch {
	case err != nil:
		return nil, &invalidLine{err.Error()}
	case len(args) == 0:
		return nil, &invalidLine{"watch and progress supported"}
	case args[0] == "progress":
		return nil, nil
	case args[0] != "watch":
		return nil, &invalidLine{"only support watch"}
	case len(args) == 1 && t.environment(watchKeyVariable) == "":
		return nil, &invalidLine{"command type or key is not provided"}
	}
	set := pflag.NewFlagSet("watch", pflag.ContinueOnError)
	set.Usage = func() {}
	flags := newWatchFlags(set)
	if err := set.Parse(args[1:]); err != nil {
		return nil, badArguments("%s", strings.TrimSpace(err.Error()))
	}
	keys, command, err := t.watchArguments(set.Args(), set.ArgsLenAtDash())
	if err != nil {
		return nil, err
	}
	request, err := flags.request(keys, command)
	if err != nil {
		return nil, &invalidLine{err.Error()}
	}
	return &request, nil
}
