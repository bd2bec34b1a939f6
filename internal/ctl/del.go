package ctl

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"etcd.alt/client"
)

// delFlags has the flags of del, both as a command and within txn.
type delFlags struct{ prefix, fromKey, prevKV, isRange bool }

func newDelFlags(f *pflag.FlagSet) *delFlags {
	d := &delFlags{}
	f.BoolVar(&d.prefix, "prefix", false, "every key that begins with <key>")
	f.BoolVar(&d.fromKey, "from-key", false, "every key from <key> on")
	f.BoolVar(&d.prevKV, "prev-kv", false, "print the deleted records")
	f.BoolVar(&d.isRange, "range", false, "treat two arguments as a range, without a pause")
	return d
}

func (d *delFlags) op(args []string) (client.Op, error) {
	if len(args) == 0 || len(args) > 2 {
		return client.Op{}, badArguments("del command needs one argument as key and an optional argument as range_end")
	}
	options, err := rangeOptions(args, d.prefix, d.fromKey)
	if err != nil {
		return client.Op{}, err
	}
	if d.prevKV {
		options = append(options, client.WithPrevKV())
	}
	return client.OpDelete(args[0], options...), nil
}

// secondThoughts is the pause before a deletion with two arguments, which may have been meant
// as two keys.
const secondThoughts = 2 * time.Second

// warnings returns a warning if the arguments are a range that may have been meant as two keys.
func (d *delFlags) warnings(args []string) []string {
	if len(args) != 2 || d.isRange {
		return nil
	}
	return []string{fmt.Sprintf("Warning: this deletes every key from %q up to %q, not two keys; it begins in %v. With --range there is no pause.",
		args[0], args[1], secondThoughts)}
}

// pauseBeforeDelete prints the warnings of deletions. If there is one, it blocks for secondThoughts or until ctx ends.
func (t *tool) pauseBeforeDelete(ctx context.Context, warnings []string) error {
	if len(warnings) == 0 {
		return nil
	}
	fmt.Fprintln(t.stderr, strings.Join(warnings, "\n"))
	select {
	case <-time.After(secondThoughts):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *tool) delCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "del [options] <key> [range_end]",
		Short: "Delete a key, or the keys from <key> up to <range_end>",
	}
	flags := newDelFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		op, err := flags.op(args)
		if err != nil {
			return err
		}
		if err := t.pauseBeforeDelete(cmd.Context(), flags.warnings(args)); err != nil {
			return err
		}
		return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			res, err := c.Do(ctx, op)
			if err != nil {
				return err
			}
			return t.show(t.shownDelete(res.Delete))
		})
	}
	return cmd
}

func (t *tool) shownDelete(r *client.DeleteResponse) shown {
	return shown{
		simple: func(w io.Writer) {
			fmt.Fprintln(w, r.Deleted)
			for _, kv := range r.PrevKvs {
				t.writePair(w, kv)
			}
		},
		fields: func(w io.Writer) {
			t.fieldHeader(w, r.Header)
			fmt.Fprintf(w, "\"Deleted\" : %d\n", r.Deleted)
			for _, kv := range r.PrevKvs {
				t.fieldPair(w, "Prev", kv)
			}
		},
		json:  func() any { return toJSONDelete(r) },
		proto: r,
	}
}
