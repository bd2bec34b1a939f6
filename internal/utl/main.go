package utl

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"etcd.alt/api/version"
	"etcd.alt/internal/datadir"
)

// The statuses that etcdutl exits with.
const (
	exitError     = 1
	exitFormat    = 4
	exitArguments = 128
)

// failure is an error with its exit status.
type failure struct {
	status int
	err    error
}

func (f *failure) Error() string { return f.err.Error() }
func (f *failure) Unwrap() error { return f.err }

// tool is one run of etcdutl.
type tool struct {
	stdout io.Writer
	log    *zap.Logger
	format string
	// timeout bounds the wait for files that another process has locked.
	timeout time.Duration
}

// Main runs etcdutl and returns the status to exit with.
func Main(args []string, stdout, stderr io.Writer) int {
	datadir.UnmaskOwner()
	t := &tool{stdout: stdout, log: newLogger(stderr)}
	root := t.root()
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	t.addCompletion(root)
	err := refuseUnknown(root, args)
	if err == nil {
		err = root.Execute()
	}
	if err == nil {
		return 0
	}
	status, hint := exitError, "Run 'etcdutl --help' for usage.\n"
	if f, ok := errors.AsType[*failure](err); ok {
		status, hint = f.status, ""
	}
	fmt.Fprintf(stderr, "Error: %s\n%s", err, hint)
	return status
}

// refuseUnknown returns an error if args names an unknown subcommand of a group. Without this check, Cobra would print
// the help of the group and report success.
func refuseUnknown(root *cobra.Command, args []string) error {
	group, rest, err := root.Find(args)
	if err != nil || !group.HasSubCommands() || group.ParseFlags(rest) != nil {
		return nil // the library reports other errors
	}
	return cobra.NoArgs(group, group.Flags().Args())
}

func newLogger(w io.Writer) *zap.Logger {
	c := zap.NewProductionEncoderConfig()
	c.EncodeTime = zapcore.RFC3339NanoTimeEncoder
	c.EncodeDuration = zapcore.StringDurationEncoder
	return zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(c), zapcore.Lock(zapcore.AddSync(w)), zap.InfoLevel))
}

var formats = []string{"fields", "json", "simple", "table"}

func (t *tool) root() *cobra.Command {
	root := &cobra.Command{
		Use:           "etcdutl",
		Short:         "etcdutl works on the files of members and on snapshots.",
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(*cobra.Command, []string) error {
			if !slices.Contains(formats, t.format) {
				return &failure{exitFormat, fmt.Errorf("--write-out %q: unsupported output format; use fields, json, simple or table", t.format)}
			}
			return nil
		},
	}
	root.PersistentFlags().StringVarP(&t.format, "write-out", "w", "simple", "output format: fields, json, simple or table")
	root.PersistentFlags().DurationVar(&t.timeout, "timeout", 10*time.Second, "how long to wait for a file that another process has locked")
	root.AddCommand(t.snapshotCommand(), t.hashCommand(), t.defragCommand(), &cobra.Command{
		Use:   "version",
		Short: "Print the version of etcdutl",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			_, err := fmt.Fprint(t.stdout, version.Tool("etcdutl"))
			return err
		},
	}, t.migrateCommand(), t.dumpLogCommand())
	return root
}

// file returns the path argument of a command. It fails unless there is exactly one argument.
func file(cmd *cobra.Command, args []string) (string, error) {
	if len(args) != 1 {
		return "", &failure{exitArguments, fmt.Errorf("%s requires exactly one argument, the path of a snapshot", cmd.CommandPath())}
	}
	return args[0], nil
}
