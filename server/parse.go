package server

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"

	"etcd.alt/internal/auth/token"
	"etcd.alt/internal/cert"
)

// ErrHelp is returned by Parse if the arguments ask for help, which it has printed.
var ErrHelp = flag.ErrHelp

// ErrVersion is returned by Parse if the arguments ask for the version.
var ErrVersion = errors.New("version requested")

// UsageError reports a malformed command line. The program exits with status 2.
type UsageError struct{ Err error }

// Error implements error.
func (e *UsageError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *UsageError) Unwrap() error { return e.Err }

// Parse reads a configuration from the arguments after the program's name and from environment
// variables in the form NAME=value. A setting may come from one of the two, not from both. With
// --config-file (or ETCD_CONFIG_FILE) all settings come from that file. Help goes to out. The
// warnings are for the log. If a value cannot be parsed, the error names every problem of the
// configuration, and only the log settings of c may be used.
func Parse(args, environ []string, out io.Writer) (c *Config, warnings []string, err error) {
	line := &commandLine{intake: newIntake(Default())}
	if line.parse(args) != nil {
		usage(out, settings(Default()))
		return nil, nil, ErrHelp
	}
	if line.version && len(line.problems) == 0 {
		return nil, nil, ErrVersion
	}
	env := map[string]string{}
	for _, kv := range environ {
		if name, value, _ := strings.Cut(kv, "="); strings.HasPrefix(name, "ETCD_") {
			env[name] = value
		}
	}
	in := line.intake
	if line.file = cmp.Or(line.file, env["ETCD_CONFIG_FILE"]); line.file == "" {
		in.readEnvironment(env)
	} else {
		in = newIntake(Default())
		in.problems = slices.DeleteFunc(line.problems, func(p problem) bool { return p.unsupported })
		in.warnings = line.unheeded(env)
		in.readFile(line.file)
	}
	c = in.config
	in.problems = append(in.problems, c.settleToken()...)
	in.warnings = append(in.warnings, c.relax()...)
	if len(in.problems) > 0 {
		err = append(in.problems, c.problems(in.problems)...)
	}
	switch {
	case line.malformed:
		err = &UsageError{err}
	case line.stray:
		err = &argumentError{err}
	}
	slices.Sort(in.warnings)
	return c, in.warnings, err
}

// An intake fills a configuration, and collects the problems and warnings of its settings.
type intake struct {
	config   *Config
	table    []setting
	defaults []string // the texts of the table before any value was set
	problems problems
	warnings []string
}

func newIntake(c *Config) *intake {
	in := &intake{config: c, table: settings(c)}
	for _, s := range in.table {
		in.defaults = append(in.defaults, s.value.String())
	}
	return in
}

// take sets row i of the table. An empty value selects the default if the setting is foreign or does not accept
// an empty value. take reports whether the value could be parsed.
func (in *intake) take(i int, o origin, value string) bool {
	s := &in.table[i]
	if cert.IsPEM(value) { // the value may be a private key, so no message has it
		in.problems = append(in.problems, problem{about: []string{s.id()}, text: o.place + ": " + cert.ErrNotAPath.Error()})
		return false
	}
	set := s.value.Set
	if f, ok := s.value.(fileValue); ok && o.inFile {
		set = f.setFromFile
	}
	err := set(value)
	if value == "" && (err != nil || s.check.valid != nil && !s.check.valid() || s.foreign != nil) {
		err = s.value.Set(in.defaults[i])
	}
	if err != nil {
		if s.name == "auth-token" {
			value = token.Shown(value)
		}
		text := o.with(value) + ": " + err.Error()
		if s.check.allowed != "" {
			text += "; must be " + s.check.allowed
		}
		in.problems = append(in.problems, problem{about: []string{s.id()}, text: text})
		_ = s.value.Set(in.defaults[i]) // cannot fail: the default came from String
		return false
	}
	in.config.given[s.id()] = o
	if s.foreign != nil && !s.isDefault() {
		in.refuseForeign(s, o.with(value))
	}
	return true
}

// reset returns row i of the table to its default, if it was set.
func (in *intake) reset(i int) {
	if s := &in.table[i]; in.config.isGiven(s.id()) {
		_ = s.value.Set(in.defaults[i]) // cannot fail: the default came from String
		delete(in.config.given, s.id())
	}
}

// refuseForeign warns of a setting that has no effect here, or refuses it.
func (in *intake) refuseForeign(s *setting, given string) {
	switch s.foreign.treatment {
	case ineffective, obsolete:
		in.warnings = append(in.warnings, given+" has no effect: "+s.foreign.why)
	case missing:
		in.problems = append(in.problems, problem{about: []string{s.id()}, unsupported: true, text: fmt.Sprintf("%s is not supported by this version: %s; only %q is accepted", given, s.foreign.why, s.foreign.silent[len(s.foreign.silent)-1])})
	}
}

// readEnvironment applies the settings in environment variables.
func (in *intake) readEnvironment(env map[string]string) {
	known := map[string]bool{"ETCD_UNSUPPORTED_ARCH": true, "ETCD_CONFIG_FILE": true}
	for i, s := range in.table {
		if s.name == "" {
			continue
		}
		name := variableOf(s.name)
		known[name] = true
		switch value := env[name]; {
		case value == "":
		case in.config.isGiven(s.id()):
			in.problems = append(in.problems, problem{about: []string{s.id()}, text: fmt.Sprintf(
				"conflicting environment variable is shadowed by corresponding command-line flag (either unset environment variable %s or disable flag --%s)", name, s.name)})
		default:
			in.take(i, origin{place: name}, value)
		}
	}
	for name := range env {
		if !known[name] {
			in.warnings = append(in.warnings, "unrecognized environment variable "+name)
		}
	}
}
