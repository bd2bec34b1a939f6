package main

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
)

const help = `Run a transaction from stdin.
It has two parts.

  put a "b"

  get .c

Options:
  -h, --help           help for txn
  -i, --interactive    ask for the parts
  --name 'default'
        the name
        of the member

More about a command: etcdctl <command> --help
`

func TestParse_FindsTerms(t *testing.T) {
	require.Equal(t, []block{
		{kind: paragraph, text: "Run a transaction from stdin. It has two parts."},
		{kind: verbatim, text: `put a "b"`},
		{kind: verbatim},
		{kind: verbatim, text: `get .c`},
		{kind: heading, text: "Options"},
		{kind: item, term: "-h, --help", text: "help for txn"},
		{kind: item, term: "-i, --interactive", text: "ask for the parts"},
		{kind: item, term: "--name 'default'", text: "the name of the member"},
		{kind: paragraph, text: "More about a command: etcdctl <command> --help"},
	}, parse(help))
}

func TestFormat_WritesTheLanguageOfManualPages(t *testing.T) {
	var w strings.Builder
	format(&w, ".PP", parse(help))
	require.Equal(t, `Run a transaction from stdin. It has two parts.
.PP
.nf
    put a "b"

    get .c
.fi
.PP
Options:
.TP
\fB\-i, \-\-interactive\fR
ask for the parts
.TP
\fB\-\-name 'default'\fR
the name of the member
`, w.String())
}

// The library of the flags decides how a help text shows --help.
func TestFormat_OmitsTheHelpFlag(t *testing.T) {
	flags := pflag.NewFlagSet("txn", pflag.ContinueOnError)
	flags.BoolP("help", "h", false, "help for txn")
	var w strings.Builder
	format(&w, ".PP", parse("Options:\n"+flags.FlagUsages()))
	require.Empty(t, w.String())
}

func TestCompletion_HasAllFlags(t *testing.T) {
	script, err := flagCompletion("bash", "etcd", parse(help))
	require.NoError(t, err)
	require.Equal(t, "complete -o default -W '--name' etcd\n", script)
}
