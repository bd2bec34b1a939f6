package server

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
)

// commandLine reads the arguments of the program.
type commandLine struct {
	*intake
	file      string // of --config-file
	version   bool
	malformed bool // a flag does not exist, or has a value that cannot be read
	stray     bool // there is a positional argument
}

// parse reads all flags. It returns flag.ErrHelp if the arguments ask for help; all other
// errors are added to l.problems.
func (l *commandLine) parse(args []string) error {
	fs := flag.NewFlagSet("etcd", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	for i, s := range l.table {
		if s.name != "" {
			fs.Var(&argument{l, i}, s.name, s.help)
		}
	}
	fs.StringVar(&l.file, "config-file", "", "")
	fs.BoolVar(&l.version, "version", false, "")
	for {
		err := fs.Parse(args)
		if err == nil {
			break
		}
		if errors.Is(err, flag.ErrHelp) && !l.malformed {
			return err
		}
		l.malformed = true
		l.problems = append(l.problems, problem{text: err.Error()})
		// Skip to the next flag: the arguments after an unknown flag may be its value.
		rest := fs.Args()
		if len(rest) == len(args) {
			rest = rest[1:]
		}
		next := slices.IndexFunc(rest, func(a string) bool { return strings.HasPrefix(a, "-") })
		if next < 0 {
			next = len(rest)
		}
		args = rest[next:]
	}
	if fs.NArg() > 0 {
		l.stray = true
		l.problems = append(l.problems, strayArgument(fs.Arg(0)))
	}
	return nil
}

// argumentError is the error of a command line with a positional argument. The program
// exits with status 1, as upstream does.
type argumentError struct{ error }

func (e *argumentError) Unwrap() error { return e.error }

// strayArgument returns the problem for a positional argument.
func strayArgument(a string) problem {
	if a == "gateway" || a == "grpc-proxy" {
		return problem{text: fmt.Sprintf("%q is a command, which comes before all flags: etcd %s start", a, a)}
	}
	return problem{text: fmt.Sprintf("%q is not a valid flag", a)}
}

// An argument is the flag.Value of a row. Its Set method records errors instead of returning them, so that
// package flag reads all arguments.
type argument struct {
	line *commandLine
	row  int
}

func (a *argument) Set(value string) error {
	s := &a.line.table[a.row]
	o := origin{place: "--" + s.name}
	if value == "" && a.IsBoolFlag() { // an unset variable in a script must not turn --client-cert-auth off
		a.line.problems = append(a.line.problems, problem{about: []string{s.id()}, text: o.with(value) + ": expected true or false"})
		a.line.malformed = true
	} else if !a.line.take(a.row, o, value) {
		a.line.malformed = true
	}
	return nil
}

func (a *argument) String() string {
	if a.line == nil { // package flag calls this for a zero value to find the default
		return ""
	}
	return a.line.table[a.row].value.String()
}

// IsBoolFlag reports whether the flag is boolean, and so may be given without a value.
func (a *argument) IsBoolFlag() bool {
	b, ok := a.line.table[a.row].value.(interface{ IsBoolFlag() bool })
	return ok && b.IsBoolFlag()
}

// unheeded returns a warning that names the flags and variables that are ignored because of
// a configuration file.
func (l *commandLine) unheeded(env map[string]string) []string {
	var names []string
	for _, s := range l.table {
		if s.name == "" {
			continue
		}
		if l.config.isGiven(s.id()) {
			names = append(names, "--"+s.name)
		}
		if v := variableOf(s.name); env[v] != "" {
			names = append(names, v)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("all settings come from the configuration file %s; flags and variables are ignored: %s", l.file, strings.Join(names, ", "))}
}

// usage prints the help text.
func usage(w io.Writer, table []setting) {
	fmt.Fprint(w, `Usage:

  etcd [flags]
    Start a member. Every flag is also an environment variable: --data-dir is
    ETCD_DATA_DIR. A setting may be given in one of the two places.

  etcd --config-file PATH
    Start a member from a YAML or JSON file; flags and variables are ignored.

  etcd gateway start [flags]
    Forward TCP connections to the members of a cluster.

  etcd grpc-proxy start [flags]
    Serve clients with few connections, watches and renewals at the members.

  etcd --version
  etcd --help
`)
	section := ""
	for _, s := range table {
		if s.name == "" || s.help == "" {
			continue
		}
		if s.section != section {
			section = s.section
			fmt.Fprintf(w, "\n%s:\n", section)
		}
		fmt.Fprintf(w, "  --%s '%s'\n        %s\n", s.name, s.value.String(), s.help)
	}
}
