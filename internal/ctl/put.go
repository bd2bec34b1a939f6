package ctl

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"etcd.alt/client"
)

// putFlags has the flags of put, both as a command and within txn.
type putFlags struct {
	lease                            string
	prevKV, ignoreValue, ignoreLease bool
}

func newPutFlags(f *pflag.FlagSet) *putFlags {
	p := &putFlags{}
	f.StringVar(&p.lease, "lease", "0", "lease to attach the key to, in hexadecimal")
	f.BoolVar(&p.prevKV, "prev-kv", false, "print the previous record")
	f.BoolVar(&p.ignoreValue, "ignore-value", false, "keep the present value of the key")
	f.BoolVar(&p.ignoreLease, "ignore-lease", false, "keep the present lease of the key")
	return p
}

// op returns the put with these args and flags. If the value is missing, op calls stdin to read it,
// or fails if stdin is nil.
func (p *putFlags) op(args []string, stdin func() (string, error)) (client.Op, error) {
	missing := badArguments("put command needs 1 argument and input from stdin or 2 arguments")
	if len(args) == 0 {
		return client.Op{}, missing
	}
	lease, err := strconv.ParseInt(p.lease, 16, 64)
	if err != nil {
		return client.Op{}, badArguments("bad lease ID (%w), expecting ID in Hex", err)
	}
	value := ""
	switch {
	case p.ignoreValue && len(args) > 1:
		return client.Op{}, badArguments("put command needs only 1 argument when 'ignore-value' is set")
	case p.ignoreValue:
	case len(args) > 1:
		value = args[1]
	case stdin == nil:
		return client.Op{}, missing
	default:
		if value, err = stdin(); err != nil {
			return client.Op{}, err
		}
		if value == "" {
			return client.Op{}, missing
		}
	}
	var options []client.OpOption
	if lease != 0 {
		options = append(options, client.WithLease(client.LeaseID(lease)))
	}
	if p.prevKV {
		options = append(options, client.WithPrevKV())
	}
	if p.ignoreValue {
		options = append(options, client.WithIgnoreValue())
	}
	if p.ignoreLease {
		options = append(options, client.WithIgnoreLease())
	}
	return client.OpPut(args[0], value, options...), nil
}

// readValue reads all of stdin. It fails if the input exceeds requestLimit.
func (t *tool) readValue() (string, error) {
	limit := t.requestLimit()
	value, err := io.ReadAll(io.LimitReader(t.stdin, int64(limit)+1))
	if err != nil {
		return "", badInput("read the value from stdin: %w", err)
	}
	if len(value) > limit {
		return "", badInput("the value on stdin is larger than %d bytes (--max-request-bytes)", limit)
	}
	return string(value), nil
}

const putIgnores = "Warning: put ignores all arguments after the value. Quote a value with spaces."

func (t *tool) putCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "put [options] <key> <value>",
		Short: "Put a key",
		Long: `Put a key.

A missing value is read from stdin, unchanged and up to its end. A key or value that
begins with - must follow --.`,
	}
	flags := newPutFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		op, err := flags.op(args, t.readValue)
		if err != nil {
			return err
		}
		if len(args) > 2 {
			fmt.Fprintln(t.stderr, putIgnores)
		}
		return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			res, err := c.Do(ctx, op)
			if err != nil {
				return err
			}
			return t.show(t.shownPut(res.Put))
		})
	}
	return cmd
}

func (t *tool) shownPut(r *client.PutResponse) shown {
	return shown{
		simple: func(w io.Writer) {
			fmt.Fprintln(w, "OK")
			if r.PrevKv != nil {
				t.writePair(w, r.PrevKv)
			}
		},
		fields: func(w io.Writer) {
			t.fieldHeader(w, r.Header)
			if r.PrevKv != nil {
				t.fieldPair(w, "Prev", r.PrevKv)
			}
		},
		json:  func() any { return toJSONPut(r) },
		proto: r,
	}
}
