package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"etcd.alt/client"
)

// getFlags has the flags of get, both as a command and within txn.
type getFlags struct {
	set *pflag.FlagSet

	consistency, order, sortBy   string
	limit, rev                   int64
	prefix, fromKey              bool
	keysOnly, countOnly, valOnly bool
	minCreate, maxCreate         int64
	minMod, maxMod               int64
}

func newGetFlags(f *pflag.FlagSet) *getFlags {
	g := &getFlags{set: f}
	f.StringVar(&g.consistency, "consistency", "l", "l (linearizable) or s (serializable: from one member, may be old)")
	f.StringVar(&g.order, "order", "", "ASCEND or DESCEND")
	f.StringVar(&g.sortBy, "sort-by", "", "CREATE, KEY, MODIFY, VALUE or VERSION")
	f.Int64Var(&g.limit, "limit", 0, "maximal number of keys (0: all)")
	f.BoolVar(&g.prefix, "prefix", false, "every key that begins with <key>")
	f.BoolVar(&g.fromKey, "from-key", false, "every key from <key> on")
	f.Int64Var(&g.rev, "rev", 0, "revision to read at (0: now)")
	f.BoolVar(&g.keysOnly, "keys-only", false, "omit the values")
	f.BoolVar(&g.countOnly, "count-only", false, "only count, with --write-out=fields")
	f.BoolVar(&g.valOnly, "print-value-only", false, "omit the keys, with --write-out=simple")
	f.Int64Var(&g.minCreate, "min-create-rev", 0, "lowest revision of creation (0: any)")
	f.Int64Var(&g.maxCreate, "max-create-rev", 0, "highest revision of creation (0: any)")
	f.Int64Var(&g.minMod, "min-mod-rev", 0, "lowest revision of the last change (0: any)")
	f.Int64Var(&g.maxMod, "max-mod-rev", 0, "highest revision of the last change (0: any)")
	return g
}

// request returns the key and the options of a get with these args and flags.
func (g *getFlags) request(args []string) (string, []client.OpOption, error) {
	if len(args) == 0 {
		return "", nil, badArguments("get command needs one argument as key and an optional argument as range_end")
	}
	options, err := rangeOptions(args, g.prefix, g.fromKey)
	if err != nil {
		return "", nil, err
	}
	if g.keysOnly && g.countOnly {
		return "", nil, badArguments("`--keys-only` and `--count-only` cannot be set at the same time, choose one")
	}
	sort, err := g.sort()
	if err != nil {
		return "", nil, err
	}
	options = append(options, sort, client.WithRev(g.rev), client.WithLimit(g.limit),
		client.WithMinCreateRev(g.minCreate), client.WithMaxCreateRev(g.maxCreate),
		client.WithMinModRev(g.minMod), client.WithMaxModRev(g.maxMod))
	if g.keysOnly {
		options = append(options, client.WithKeysOnly())
	}
	if g.countOnly {
		options = append(options, client.WithCountOnly())
	}
	switch g.consistency {
	case "l":
	case "s":
		options = append(options, client.WithSerializable())
	default:
		return "", nil, &failure{exitFormat, fmt.Errorf("unknown consistency flag %q", g.consistency)}
	}
	return args[0], options, nil
}

// rangeOptions returns the range from a second argument or a flag.
func rangeOptions(args []string, prefix, fromKey bool) ([]client.OpOption, error) {
	switch {
	case prefix && fromKey:
		return nil, badArguments("`--prefix` and `--from-key` cannot be set at the same time, choose one")
	case len(args) > 1 && (prefix || fromKey):
		return nil, badArguments("too many arguments, only accept one argument when `--prefix` or `--from-key` is set")
	case prefix:
		return []client.OpOption{client.WithPrefix()}, nil
	case fromKey:
		return []client.OpOption{client.WithFromKey()}, nil
	case len(args) > 1:
		return []client.OpOption{client.WithRange(args[1])}, nil
	}
	return nil, nil
}

func (g *getFlags) sort() (client.OpOption, error) {
	orders := map[string]client.SortOrder{"": client.SortNone, "ASCEND": client.SortAscend, "DESCEND": client.SortDescend}
	order, ok := orders[strings.ToUpper(g.order)]
	if !ok {
		return nil, &failure{exitFormat, fmt.Errorf("bad sort order %v", g.order)}
	}
	targets := map[string]client.SortTarget{
		"":        client.SortByKey,
		"CREATE":  client.SortByCreateRevision,
		"KEY":     client.SortByKey,
		"MODIFY":  client.SortByModRevision,
		"VALUE":   client.SortByValue,
		"VERSION": client.SortByVersion,
	}
	target, ok := targets[strings.ToUpper(g.sortBy)]
	if !ok {
		return nil, &failure{exitFormat, fmt.Errorf("bad sort target %v", g.sortBy)}
	}
	return client.WithSort(target, order), nil
}

// check checks that the flags fit the output format.
func (g *getFlags) check(format string) error {
	switch {
	case g.valOnly && format != "simple":
		return badArguments("print-value-only is only for `--write-out=simple`")
	case g.countOnly && format != "fields":
		return badArguments("--count-only is only for `--write-out=fields`")
	}
	return nil
}

func (t *tool) getCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "get [options] <key> [range_end]",
		Short: "Get a key, or the keys from <key> up to <range_end>",
	}
	flags := newGetFlags(cmd.Flags())
	stream := cmd.Flags().Bool("stream", false, "receive the answer in parts")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		key, options, err := flags.request(args)
		if err != nil {
			return err
		}
		if err := flags.check(t.global.format); err != nil {
			return err
		}
		if *stream {
			return t.getStream(cmd.Context(), key, options, flags.valOnly)
		}
		return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			res, err := c.Get(ctx, key, options...)
			if err != nil {
				return err
			}
			return t.show(t.shownGet(res, flags.valOnly))
		})
	}
	return cmd
}

// getStream receives a list in parts. In the simple format it prints each part as it arrives; in the other
// formats it prints the whole list at the end. --command-timeout limits the wait for each part.
func (t *tool) getStream(ctx context.Context, key string, options []client.OpOption, valuesOnly bool) error {
	c, err := t.connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(t.global.commandTimeout, func() { cancel(context.DeadlineExceeded) })
	defer late.Stop()
	whole := &client.GetResponse{}
	for part, err := range c.GetStream(ctx, key, options...) {
		late.Stop() // the reader of stdout may be slow
		switch {
		case err != nil && errors.Is(context.Cause(ctx), context.DeadlineExceeded):
			return context.DeadlineExceeded
		case err != nil:
			return err
		case t.global.format == "simple":
			if err := t.show(t.shownGet(part, valuesOnly)); err != nil {
				return err
			}
		default:
			whole.Kvs = append(whole.Kvs, part.Kvs...)
			whole.Header, whole.More, whole.Count = part.Header, part.More, part.Count
		}
		late.Reset(t.global.commandTimeout)
	}
	if t.global.format == "simple" {
		return nil
	}
	return t.show(t.shownGet(whole, valuesOnly))
}

func (t *tool) shownGet(r *client.GetResponse, valuesOnly bool) shown {
	return shown{
		simple: func(w io.Writer) {
			for _, kv := range r.Kvs {
				if valuesOnly {
					fmt.Fprintln(w, t.bytesText(kv.Value))
				} else {
					t.writePair(w, kv)
				}
			}
		},
		fields: func(w io.Writer) {
			t.fieldHeader(w, r.Header)
			for _, kv := range r.Kvs {
				t.fieldPair(w, "", kv)
			}
			fmt.Fprintf(w, "\"More\" : %v\n\"Count\" : %d\n", r.More, r.Count)
		},
		json:  func() any { return toJSONGet(r) },
		proto: r,
	}
}
