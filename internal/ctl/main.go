package ctl

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"etcd.alt/internal/signals"
)

// tool is one run of etcdctl.
type tool struct {
	stdin   *bufio.Reader
	input   *interruptible // the unbuffered reader beneath stdin
	stdout  io.Writer
	stderr  io.Writer
	environ []string
	log     *zap.Logger
	level   zap.AtomicLevel
	global  globalFlags
}

// Main runs etcdctl and returns the exit status.
func Main(args, environ []string, stdin io.Reader, stdout, stderr io.Writer) int {
	ctx, stop := signals.Context()
	defer stop()
	input := &interruptible{ctx: ctx, from: stdin}
	t := &tool{
		stdin: bufio.NewReader(input), input: input, stdout: stdout, stderr: stderr,
		environ: environ, level: zap.NewAtomicLevelAt(zap.WarnLevel),
	}
	for _, w := range []*io.Writer{&t.stdout, &t.stderr} {
		if s := t.screenOf(*w); s != nil {
			defer s.flush()
			*w = s
		} else if isPipe(*w) {
			*w = &signals.Writer{To: *w, Stopping: ctx.Done(), Grace: time.Second}
		}
	}
	t.log = newLogger(t.stderr, t.level)
	root := t.root()
	root.SetArgs(args)
	return t.report(root.ExecuteContext(ctx))
}

// newLogger returns a logger that writes lines of JSON.
func newLogger(w io.Writer, level zapcore.LevelEnabler) *zap.Logger {
	c := zap.NewProductionEncoderConfig()
	c.EncodeTime = zapcore.RFC3339NanoTimeEncoder
	c.EncodeDuration = zapcore.StringDurationEncoder
	return zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(c), zapcore.Lock(zapcore.AddSync(w)), level))
}

// root returns the tree of commands.
func (t *tool) root() *cobra.Command {
	// Commands may be shortened to a unique prefix. This is a global variable of the library,
	// which nothing else in the process uses.
	cobra.EnablePrefixMatching = true
	root := &cobra.Command{
		Use:           "etcdctl",
		Short:         "etcdctl talks to an etcd cluster.",
		SilenceErrors: true,
		SilenceUsage:  true,
		// completionCommand replaces cobra's default, so that an unknown shell is an error.
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if err := t.readEnvironment(inherited(cmd)); err != nil {
				return err
			}
			if err := refuseEmptyFiles(cmd.Root().PersistentFlags(), "cert", "key", "cacert"); err != nil {
				return err
			}
			if t.global.debug {
				t.level.SetLevel(zap.DebugLevel)
				t.dumpSettings(cmd.Root().PersistentFlags())
			}
			return nil
		},
	}
	root.SetIn(t.stdin)
	root.SetOut(t.stdout)
	root.SetErr(t.stderr)
	root.SetUsageFunc(usage)
	root.SetHelpFunc(help)
	root.SetHelpCommand(helpCommand())
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return &usageError{cmd.CommandPath(), err} })
	t.global.register(root.PersistentFlags())
	root.AddCommand(
		t.getCommand(), t.putCommand(), t.delCommand(), t.txnCommand(), t.compactionCommand(),
		t.watchCommand(), t.leaseCommand(), t.lockCommand(), t.electCommand(),
		t.memberCommand(), t.moveLeaderCommand(), t.endpointCommand(), t.alarmCommand(), t.defragCommand(), t.snapshotCommand(), t.downgradeCommand(),
		t.authCommand(), t.userCommand(), t.roleCommand(),
		t.topCommand(), t.explainCommand(), t.makeMirrorCommand(), t.checkCommand(),
		t.versionCommand(), t.optionsCommand(), t.completionCommand(),
	)
	t.completeArguments(root)
	return root
}

// group returns a command that only has subcommands.
func group(use, short string, commands ...*cobra.Command) *cobra.Command {
	g := &cobra.Command{
		Use:   use + " <subcommand>",
		Short: short,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return &usageError{cmd.CommandPath(), fmt.Errorf("unknown command %q for %q", args[0], cmd.CommandPath())}
			}
			return cmd.Help()
		},
	}
	g.AddCommand(commands...)
	return g
}

// The exit statuses of etcdctl.
const (
	exitError       = 1
	exitConnection  = 2
	exitInput       = 3
	exitFormat      = 4
	exitInterrupted = 5
	exitArguments   = 128
)

// failure is an error with its exit status.
type failure struct {
	status int
	err    error // nil if everything was printed already
}

func (f *failure) Error() string {
	if f.err == nil {
		return "failed"
	}
	return f.err.Error()
}

func (f *failure) Unwrap() error { return f.err }

// said returns the error of a command that has already printed its failures.
func said() error { return &failure{status: exitError} }

func badArguments(format string, a ...any) error {
	return &failure{exitArguments, fmt.Errorf(format, a...)}
}

// ignoreArguments is the cobra.PositionalArgs of commands that only read, and for which upstream ignores arguments.
// The warning omits them, because one may be a misplaced password.
func (t *tool) ignoreArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		t.log.Warn("ignoring arguments; the command takes only options", zap.String("command", cmd.CommandPath()), zap.Int("arguments", len(args)))
	}
	return nil
}

// ignoreTrue is the cobra.PositionalArgs of commands that change something, and for which upstream ignores arguments. It accepts
// "--cluster true" and empty arguments. With "--auto-compact false", the command would do the opposite.
func ignoreTrue(cmd *cobra.Command, args []string) error {
	if slices.ContainsFunc(args, func(a string) bool { return a != "" && a != "true" }) {
		return badArguments("%s accepts no arguments; turn an option off with --option=false", cmd.CommandPath())
	}
	return nil
}

// refuseArguments is the cobra.PositionalArgs of commands for which upstream refuses arguments.
func refuseArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return badArguments("%s accepts no arguments", cmd.CommandPath())
	}
	return nil
}

func badInput(format string, a ...any) error { return &failure{exitInput, fmt.Errorf(format, a...)} }

// usageError is an error in the command line.
type usageError struct {
	command string
	err     error
}

func (u *usageError) Error() string { return u.err.Error() }

// report prints err and returns its exit status.
func (t *tool) report(err error) int {
	if err == nil {
		return 0
	}
	if several, ok := err.(interface{ Unwrap() []error }); ok { // report each: some may have been printed already
		status := 0
		for _, err := range several.Unwrap() {
			status = max(status, t.report(err))
		}
		return status
	}
	status := exitError
	if f, ok := errors.AsType[*failure](err); ok {
		if status = f.status; f.err == nil {
			return status
		}
	}
	text := t.brief(err) // brief may log, so call it before the line is begun
	paint(t.stderr, red, "Error:")
	fmt.Fprintf(t.stderr, " %s\n", text)
	var u *usageError
	switch {
	case errors.As(err, &u):
		fmt.Fprintf(t.stderr, "Run '%s --help' for usage.\n", u.command)
	case strings.HasPrefix(err.Error(), "unknown command "):
		fmt.Fprintln(t.stderr, "Run 'etcdctl --help' for usage.")
	}
	return status
}

// brief returns the text to print for an error. For a timeout or cancellation it returns the
// bare context error, which scripts compare, and logs the details.
func (t *tool) brief(err error) string {
	for _, ended := range []error{context.DeadlineExceeded, context.Canceled} {
		if errors.Is(err, ended) {
			if err.Error() != ended.Error() {
				t.log.Warn("request failed", zap.Error(err))
			}
			return ended.Error()
		}
	}
	return strings.Replace(err.Error(), "client: log in: ", "", 1) // scripts expect the bare text of the member
}
