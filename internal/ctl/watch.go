package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
)

// watchFlags has the flags of the watch command. Lines in interactive mode accept the same flags.
type watchFlags struct {
	interactive, prefix, prevKV, progress bool
	rev                                   int64
}

func newWatchFlags(f *pflag.FlagSet) *watchFlags {
	w := &watchFlags{}
	f.BoolVarP(&w.interactive, "interactive", "i", false, "read lines from stdin: watch …, with options and arguments, and progress")
	f.BoolVar(&w.prefix, "prefix", false, "every key that begins with <key>")
	f.Int64Var(&w.rev, "rev", 0, "first revision (0: only new events)")
	f.BoolVar(&w.prevKV, "prev-kv", false, "print the previous record with each event")
	f.BoolVar(&w.progress, "progress-notify", false, "request regular progress responses")
	return w
}

// watchRequest describes a watch.
type watchRequest struct {
	key     string
	options []client.OpOption
	command []string // run for each event, if not empty
	// hideProgress is set if the user has not asked for the progress responses.
	hideProgress bool
}

// Environment variables that name the watched keys in place of arguments.
const (
	watchKeyVariable = prefix + "WATCH_KEY"
	watchEndVariable = prefix + "WATCH_RANGE_END"
)

// watchArguments returns the keys from args or the environment variables, and the command after
// "--". dash is the number of args before "--", or negative if there was none.
func (t *tool) watchArguments(args []string, dash int) (keys, command []string, err error) {
	if dash >= 0 {
		args, command = args[:dash], args[dash:]
		if len(command) == 0 {
			return nil, nil, badArguments("bad number of arguments (found separator --, but no commands)")
		}
	}
	key, end := t.environment(watchKeyVariable), t.environment(watchEndVariable)
	switch {
	case key == "" && end != "":
		return nil, nil, badArguments("%s is empty but got %s=%q", watchKeyVariable, watchEndVariable, end)
	case key != "" && len(args) > 0:
		return nil, nil, badArguments("bad number of arguments (found conflicting environment key)")
	case key != "" && end != "":
		return []string{key, end}, command, nil
	case key != "":
		return []string{key}, command, nil
	case len(args) == 0:
		return nil, nil, badArguments("bad number of arguments")
	case len(args) > 2:
		return nil, nil, badArguments("bad number of arguments: %q (a command goes behind --)", args[2:])
	}
	return args, command, nil
}

// request returns the watch of keys with these flags.
func (w *watchFlags) request(keys, command []string) (watchRequest, error) {
	r := watchRequest{key: keys[0], options: []client.OpOption{client.WithRev(w.rev)}, command: command}
	switch {
	case w.prefix && len(keys) > 1:
		return r, badArguments("`range_end` and `--prefix` are mutually exclusive")
	case w.prefix:
		r.options = append(r.options, client.WithPrefix())
	case len(keys) > 1:
		r.options = append(r.options, client.WithRange(keys[1]))
	}
	if w.prevKV {
		r.options = append(r.options, client.WithPrevKV())
	}
	if w.progress {
		r.options = append(r.options, client.WithProgressNotify())
	}
	return r, nil
}

func (t *tool) watchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "watch [options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
		Short: "Show the events of a key, or of the keys from <key> up to <range_end>",
		Long: `Show the events of a key, or of the keys from <key> up to <range_end>, until a
signal arrives.

A command after -- runs for each event, with ETCD_WATCH_REVISION,
ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and ETCD_WATCH_VALUE, the last three quoted
as in Go. ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END may name the keys instead
of arguments.`,
	}
	flags := newWatchFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if flags.interactive {
			return t.watchInteractive(cmd.Context())
		}
		keys, command, err := t.watchArguments(args, cmd.ArgsLenAtDash())
		if err != nil {
			return err
		}
		request, err := flags.request(keys, command)
		if err != nil {
			return err
		}
		if !flags.progress { // without progress responses, the watch of a quiet key would resume at a compacted revision
			request.options, request.hideProgress = append(request.options, client.WithProgressNotify()), true
		}
		c, err := t.reach(cmd.Context())
		if err != nil {
			return endedBy(cmd.Context(), err)
		}
		defer c.Close()
		return (&watching{t: t, c: c}).follow(cmd.Context(), request)
	}
	return cmd
}

// watching has the state that the watches of one etcdctl process share. Its mutex keeps their responses from being
// interleaved in the output.
type watching struct {
	t      *tool
	c      *client.Client
	output sync.Mutex
}

// errWatchCanceled is returned if the server has cancelled a watch.
var errWatchCanceled = errors.New("watch is canceled by the server")

// follow shows the events of a watch, and runs its command, until the watch ends. The end of
// ctx is not an error, because a watch normally ends that way.
func (w *watching) follow(ctx context.Context, r watchRequest) error { return w.begin(ctx, r)() }

// begin creates a watch and returns the function that follows it. The two steps are separate, so that a progress
// request made after begin has returned covers this watch.
func (w *watching) begin(ctx context.Context, r watchRequest) (follow func() error) {
	ctx, cancel := context.WithCancel(client.WithRequireLeader(ctx))
	told := w.c.Watch(ctx, r.key, r.options...)
	return func() error {
		defer cancel()
		for res := range told {
			if r.hideProgress && res.IsProgressNotify() {
				continue
			}
			if err := w.show(&res); err != nil {
				return err
			}
			if res.Canceled {
				return &failure{exitInterrupted, errWatchCanceled}
			}
			if len(r.command) == 0 {
				continue
			}
			for _, e := range res.Events {
				if err := w.t.runForEvent(ctx, r.command, res.Header.GetRevision(), e); err != nil {
					return err
				}
			}
		}
		return nil
	}
}

func (w *watching) show(res *client.WatchResponse) error {
	w.output.Lock()
	defer w.output.Unlock()
	switch {
	case res.Canceled:
		fmt.Fprintf(w.t.stderr, "watch was canceled (%s)\n", w.t.brief(res.Err()))
	case res.IsProgressNotify():
		fmt.Fprintf(w.t.stdout, "progress notify: %d\n", res.Header.Revision)
	}
	return w.t.show(w.t.shownWatch(res))
}

// runForEvent runs a command for an event. If ctx ends, the command is terminated, and that is
// not an error.
func (t *tool) runForEvent(ctx context.Context, command []string, revision int64, e *client.Event) error {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.Stdout, cmd.Stderr = behind(t.stdout), behind(t.stderr)
	cmd.Env = append(slices.Clip(t.environ),
		fmt.Sprintf("ETCD_WATCH_REVISION=%d", revision),
		fmt.Sprintf("ETCD_WATCH_EVENT_TYPE=%q", e.Type),
		fmt.Sprintf("ETCD_WATCH_KEY=%q", e.Kv.GetKey()),
		fmt.Sprintf("ETCD_WATCH_VALUE=%q", e.Kv.GetValue()))
	if err := cmd.Run(); err != nil && ctx.Err() == nil {
		fmt.Fprintf(t.stderr, "command %q error (%v)\n", command, err)
		if errors.Is(err, syscall.E2BIG) {
			return fmt.Errorf("the command cannot start for the key %.100q at revision %d: %s", e.Kv.GetKey(), e.Kv.GetModRevision(), exceededLimit(e.Kv))
		}
		return said()
	}
	return nil
}

// exceededLimit describes why the system has refused the environment with the key and the value of kv.
func exceededLimit(kv *client.KeyValue) string {
	name, raw, quoted := "ETCD_WATCH_VALUE", len(kv.GetValue()), len(strconv.Quote(string(kv.GetValue())))
	if key := len(strconv.Quote(string(kv.GetKey()))); key > quoted {
		name, raw, quoted = "ETCD_WATCH_KEY", len(kv.GetKey()), key
	}
	size := fmt.Sprintf("%s has %d bytes (%d before quoting)", name, quoted, raw)
	// Linux limits each variable to 32 pages (MAX_ARG_STRLEN), including its name, "=" and a final zero.
	if limit := 32*os.Getpagesize() - len(name) - 2; runtime.GOOS == "linux" && quoted > limit {
		return fmt.Sprintf("%s, and the limit of the system is %d", size, limit)
	}
	return size + ", and the arguments and variables together exceed the limit of the system (getconf ARG_MAX)"
}

func (t *tool) shownWatch(r *client.WatchResponse) shown {
	return shown{
		simple: func(w io.Writer) {
			for _, e := range r.Events {
				fmt.Fprintln(w, e.Type)
				if e.PrevKv != nil {
					t.writePair(w, e.PrevKv)
				}
				t.writePair(w, e.Kv)
			}
		},
		fields: func(w io.Writer) {
			t.fieldHeader(w, r.Header)
			for _, e := range r.Events {
				fmt.Fprintf(w, "\"Type\" : %v\n", e.Type)
				if e.PrevKv != nil {
					t.fieldPair(w, "Prev", e.PrevKv)
				}
				t.fieldPair(w, "", e.Kv)
			}
		},
		json: func() any { return toJSONWatch(r) },
		proto: &etcdserverpb.WatchResponse{
			Header: r.Header, Events: r.Events, Created: r.Created,
			Canceled: r.Canceled, CompactRevision: r.CompactRevision, CancelReason: r.CancelReason,
		},
	}
}
