package ctl

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
)

// txnText is a parsed transaction.
type txnText struct {
	compares         []client.Cmp
	success, failure []txnOp
}

// txnOp is a parsed operation with its output options.
type txnOp struct {
	op         client.Op
	valuesOnly bool
	ignores    bool     // a put has extra arguments, which are ignored
	warnings   []string // of a del; see delFlags.warnings
}

func (t *tool) txnCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "txn [options]",
		Aliases: []string{"t"}, // "t" was a unique prefix before the command top was added
		Short:   "Run a transaction from stdin",
		Long: `Run a transaction from stdin.

It has three parts, each of which ends with an empty line: comparisons, one a
line; the operations to run if all comparisons are true; and the operations to run
otherwise.

  mod("key1") > "0"
  value("key2") = "overwrite-me"

  put key1 "created when absent"
  get key2 --print-value-only

  del key1 --prefix

Comparisons have one of the targets value, version, create and mod (the revisions),
and lease (in hexadecimal), and one of =, !=, < and >. Operations have the form of the
commands get, put and del.`,
		Args: refuseArguments,
	}
	interactive := cmd.Flags().BoolP("interactive", "i", false, "ask for the three parts")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if t.onTerminal() { // the password is asked for first
			if _, _, err := t.credentials(); err != nil {
				return err
			}
		}
		text, err := t.readTxn(*interactive)
		if err != nil {
			return err
		}
		var warnings []string
		for _, o := range slices.Concat(text.success, text.failure) {
			warnings = append(warnings, o.warnings...)
		}
		if err := t.pauseBeforeDelete(cmd.Context(), warnings); err != nil {
			return err
		}
		return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			res, err := c.Txn().If(text.compares...).Then(ops(text.success)...).Else(ops(text.failure)...).Commit(ctx)
			if err != nil {
				return err
			}
			return t.show(t.shownTxn(res, text))
		})
	}
	return cmd
}

func ops(list []txnOp) []client.Op {
	var all []client.Op
	for _, o := range list {
		all = append(all, o.op)
	}
	return all
}

// writtenLonger is the factor by which the text of a transaction may exceed the request limit.
// The text is longer because it has flags, and escapes such as \x00.
const writtenLonger = 8

// readTxn reads the three parts of a transaction.
func (t *tool) readTxn(interactive bool) (*txnText, error) {
	text := &txnText{}
	left := writtenLonger * t.requestLimit()
	ask := func(what string) {
		if interactive {
			fmt.Fprintln(t.stdout, what)
		}
	}
	ask("compares:")
	if err := t.readLeadingPassword(); err != nil {
		return nil, err
	}
	err := t.readPart(&left, func(line string) error {
		c, err := parseCompare(line)
		text.compares = append(text.compares, c)
		return err
	})
	if err != nil {
		return nil, err
	}
	ask("success requests (get, put, del):")
	if text.success, err = t.readOps(&left); err != nil {
		return nil, err
	}
	ask("failure requests (get, put, del):")
	if text.failure, err = t.readOps(&left); err != nil {
		return nil, err
	}
	return text, t.checkEmptyPassword(text)
}

func (t *tool) readOps(left *int) ([]txnOp, error) {
	var all []txnOp
	err := t.readPart(left, func(line string) error {
		o, err := parseTxnOp(line)
		if o.ignores {
			fmt.Fprintln(t.stderr, putIgnores)
		}
		all = append(all, o)
		return err
	})
	return all, err
}

// readPart passes each line to take until it reads an empty line. *left is the number of bytes that may still be
// read: readPart subtracts each line from it, and fails if a line does not fit.
func (t *tool) readPart(left *int, take func(line string) error) error {
	for {
		line, err := t.readLine(*left)
		if err != nil {
			return &failure{exitInput, err}
		}
		*left -= len(line) + 1
		if strings.TrimSpace(line) == "" {
			return nil
		}
		line = strings.Trim(strings.TrimLeftFunc(line, unicode.IsSpace), blanks)
		if err := take(line); err != nil {
			return t.hidePassword(line, err)
		}
	}
}

// parseTxnOp parses an operation, which has the form of a command.
func parseTxnOp(line string) (txnOp, error) {
	args, err := splitArguments(line)
	if err != nil {
		return txnOp{}, badInput("invalid txn request: %s (%w)", line, err)
	}
	flags := pflag.NewFlagSet(args[0], pflag.ContinueOnError)
	flags.Usage = func() {}
	parse := func() error {
		if err := flags.Parse(args[1:]); err != nil {
			return badInput("invalid txn request: %s (%w)", line, err)
		}
		return nil
	}
	var o txnOp
	switch args[0] {
	case "get":
		get := newGetFlags(flags)
		if err := parse(); err != nil {
			return o, err
		}
		key, options, err := get.request(flags.Args())
		if err != nil {
			return o, err
		}
		o = txnOp{op: client.OpGet(key, options...), valuesOnly: get.valOnly}
	case "put":
		put := newPutFlags(flags)
		if err := parse(); err != nil {
			return o, err
		}
		if o.op, err = put.op(flags.Args(), nil); err != nil {
			return o, err
		}
		o.ignores = len(flags.Args()) > 2
	case "del":
		del := newDelFlags(flags)
		if err := parse(); err != nil {
			return o, err
		}
		if o.op, err = del.op(flags.Args()); err != nil {
			return o, err
		}
		o.warnings = del.warnings(flags.Args())
	default:
		return o, badInput("invalid txn request: %s", line)
	}
	return o, nil
}

// shownTxn shows each answer in the form of its own command.
func (t *tool) shownTxn(r *client.TxnResponse, text *txnText) shown {
	list := text.failure
	if r.Succeeded {
		list = text.success
	}
	inner := func(i int) shown {
		switch v := r.Responses[i].Response.(type) {
		case *etcdserverpb.ResponseOp_ResponseRange:
			return t.shownGet(v.ResponseRange, i < len(list) && list[i].valuesOnly)
		case *etcdserverpb.ResponseOp_ResponsePut:
			return t.shownPut(v.ResponsePut)
		case *etcdserverpb.ResponseOp_ResponseDeleteRange:
			return t.shownDelete(v.ResponseDeleteRange)
		}
		nothing := func(io.Writer) {}
		return shown{simple: nothing, fields: nothing}
	}
	return shown{
		simple: func(w io.Writer) {
			if r.Succeeded {
				fmt.Fprintln(w, "SUCCESS")
			} else {
				fmt.Fprintln(w, "FAILURE")
			}
			for i := range r.Responses {
				fmt.Fprintln(w)
				inner(i).simple(w)
			}
		},
		fields: func(w io.Writer) {
			t.fieldHeader(w, r.Header)
			fmt.Fprintf(w, "\"Succeeded\" : %v\n", r.Succeeded)
			for i := range r.Responses {
				inner(i).fields(w)
			}
		},
		json:  func() any { return toJSONTxn(r) },
		proto: r,
	}
}
