package ctl

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"etcd.alt/client"
)

// checkFlags has the flags of the commands of check.
type checkFlags struct {
	load, prefix            string
	autoCompact, autoDefrag bool
}

func newCheckFlags(cmd *cobra.Command, prefix string) *checkFlags {
	c := &checkFlags{}
	f := cmd.Flags()
	f.StringVar(&c.load, "load", "s", "size of the load: s, m, l or xl")
	f.StringVar(&c.prefix, "prefix", prefix, "prefix of the written keys, which are deleted afterwards")
	f.BoolVar(&c.autoCompact, "auto-compact", false, "compact the history afterwards")
	f.BoolVar(&c.autoDefrag, "auto-defrag", false, "defragment the members of --endpoints afterwards")
	return c
}

// checkArguments is ignoreTrue for the commands of check. With an unset variable, --auto-compact "$COMPACT" would delete the history.
func checkArguments(cmd *cobra.Command, args []string) error {
	if compacts, _ := cmd.Flags().GetBool("auto-compact"); compacts && slices.Contains(args, "") {
		return badArguments("%s accepts no empty argument beside --auto-compact", cmd.CommandPath())
	}
	return ignoreTrue(cmd, args)
}

const (
	checkValueSize = 1024
	perfTime       = 60 * time.Second
)

// perfLoads has the loads of check perf: the rate, and the number of clients.
var perfLoads = map[string]workload{
	"s":  {clients: 50, rate: 150},
	"m":  {clients: 200, rate: 1000},
	"l":  {clients: 500, rate: 8000},
	"xl": {clients: 1000, rate: 15000},
}

// scaleLoads has the loads of check datascale.
var scaleLoads = map[string]workload{
	"s":  {clients: 50, puts: 10_000},
	"m":  {clients: 200, puts: 100_000},
	"l":  {clients: 500, puts: 1_000_000},
	"xl": {clients: 1000, puts: 3_000_000},
}

func (t *tool) checkCommand() *cobra.Command {
	return group("check", "Commands that measure a cluster", t.checkPerfCommand(), t.checkScaleCommand())
}

func unknownLoad(name string) error {
	return &failure{exitFormat, fmt.Errorf("unknown load %q: expected s, m, l or xl", name)}
}

func (t *tool) checkPerfCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "perf [options]",
		Short: "Write at a fixed rate for 60 s, and check throughput and latency",
		Args:  checkArguments,
	}
	flags := newCheckFlags(cmd, "/etcdctl-check-perf/")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		load, ok := perfLoads[strings.ToLower(flags.load)]
		if !ok {
			return unknownLoad(flags.load)
		}
		load.lasts, load.keySize, load.patience = perfTime, 256, t.global.commandTimeout
		return t.check(cmd.Context(), flags, func(ctx context.Context, c *client.Client) error {
			load.bar = t.progress(int64(load.rate)*int64(perfTime/time.Second), fmt.Sprintf("of %v", perfTime))
			r, err := load.run(ctx, c, flags.prefix)
			if err != nil {
				return err
			}
			return t.judge(r, load.rate)
		})
	}
	return cmd
}

func (t *tool) checkScaleCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "datascale [options]",
		Short: "Write many keys, and measure the memory that the member uses for them",
		Args:  checkArguments,
	}
	flags := newCheckFlags(cmd, "/etcdctl-check-datascale/")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		load, ok := scaleLoads[strings.ToLower(flags.load)]
		if !ok {
			return unknownLoad(flags.load)
		}
		load.keySize, load.patience = 32, t.global.commandTimeout
		return t.check(cmd.Context(), flags, func(ctx context.Context, c *client.Client) error {
			return t.checkScale(ctx, c, load, flags.prefix)
		})
	}
	return cmd
}

// check verifies that the prefix has no keys, calls run, and then deletes all keys under the
// prefix.
func (t *tool) check(ctx context.Context, flags *checkFlags, run func(context.Context, *client.Client) error) error {
	if flags.prefix == "" {
		return badArguments("--prefix must not be empty: every key below it is deleted afterwards")
	}
	c, err := t.connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	short, cancel := context.WithTimeout(ctx, t.global.commandTimeout)
	there, err := c.Get(short, flags.prefix, client.WithPrefix(), client.WithLimit(1), client.WithKeysOnly())
	cancel()
	switch {
	case err != nil:
		return err
	case len(there.Kvs) > 0:
		return badInput("prefix %q has keys. Delete with 'etcdctl del --prefix %s' first", flags.prefix, flags.prefix)
	}
	judged := run(ctx, c)
	return errors.Join(judged, t.cleanUp(context.WithoutCancel(ctx), c, flags))
}

// cleanUp deletes the keys of a check, and then compacts and defragments if the flags ask for it.
func (t *tool) cleanUp(ctx context.Context, c *client.Client, flags *checkFlags) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	gone, err := c.Delete(ctx, flags.prefix, client.WithPrefix())
	if err != nil {
		return fmt.Errorf("delete the keys under %q: %w", flags.prefix, err)
	}
	if flags.autoCompact {
		if _, err := c.Compact(ctx, gone.Header.GetRevision(), client.WithCompactPhysical()); err != nil {
			return fmt.Errorf("compact: %w", err)
		}
		fmt.Fprintf(t.stdout, "Compacted with revision %d\n", gone.Header.GetRevision())
	}
	if flags.autoDefrag {
		for _, e := range c.Endpoints() {
			if err := t.defragment(ctx, c, e); err != nil {
				return said()
			}
		}
	}
	return nil
}

// The limits of check perf, in seconds.
const (
	slowestPut    = 0.5
	mostDeviation = 0.1
)

// judge prints a line for each criterion of check perf.
func (t *tool) judge(m measured, rate int) error {
	good := true
	line := func(ok bool, pass, fail string) {
		text := pass
		if good = good && ok; !ok {
			text = fail
		}
		t.verdict(ok)
		fmt.Fprintln(t.stdout, ": "+text)
	}
	if m.errors > 0 {
		line(false, "", "too many errors")
		t.reportErrors(m)
	}
	throughput := int(math.Round(float64(m.puts) / m.took.Seconds()))
	line(float64(throughput) > 0.9*float64(rate), fmt.Sprintf("Throughput is %d writes/s", throughput), fmt.Sprintf("Throughput too low: %d writes/s", throughput))
	line(m.slowest <= slowestPut, fmt.Sprintf("Slowest request took %fs", m.slowest), fmt.Sprintf("Slowest request took too long: %fs", m.slowest))
	line(m.deviation <= mostDeviation, fmt.Sprintf("Stddev is %fs", m.deviation), fmt.Sprintf("Stddev too high: %fs", m.deviation))
	t.verdict(good)
	_, err := fmt.Fprintln(t.stdout)
	if !good {
		return said()
	}
	return err
}

// verdict prints PASS or FAIL.
func (t *tool) verdict(good bool) {
	if good {
		paint(t.stdout, green, "PASS")
	} else {
		paint(t.stdout, red, "FAIL")
	}
}

func (t *tool) checkScale(ctx context.Context, c *client.Client, load workload, prefix string) error {
	endpoint := c.Endpoints()[0]
	before, err := t.footprintOf(ctx, endpoint)
	if err != nil {
		return err
	}
	load.bar = t.progress(int64(load.puts), fmt.Sprintf("of %d keys", load.puts))
	m, err := load.run(ctx, c, prefix)
	if err != nil {
		return err
	}
	after, err := t.footprintOf(ctx, endpoint)
	if err != nil {
		return err
	}
	if m.errors > 0 {
		t.verdict(false)
		fmt.Fprintln(t.stdout, ": too many errors")
		t.reportErrors(m)
		return said()
	}
	if after.started > before.started+1 { // the value follows the time of the boot, which is rounded to seconds
		t.verdict(false)
		fmt.Fprintln(t.stdout, ": the member has restarted, so its memory cannot be compared")
		return said()
	}
	t.verdict(true)
	_, err = fmt.Fprintf(t.stdout, ": Approximate system memory used : %.2f MB.\n", max(after.resident-before.resident, 0)/(1<<20))
	return err
}

// footprint describes the process of a member.
type footprint struct {
	resident float64 // bytes
	started  float64 // Unix time; 0 if it is unknown
}

// footprintOf returns the footprint of the member at an endpoint, from its metrics.
func (t *tool) footprintOf(ctx context.Context, endpoint string) (footprint, error) {
	const family = "process_resident_memory_bytes"
	s, err := t.scraper(endpoint)
	if err != nil {
		return footprint{}, err
	}
	defer s.close()
	ctx, cancel := context.WithTimeout(ctx, t.global.commandTimeout)
	defer cancel()
	metrics, err := s.scrape(ctx)
	if err != nil {
		return footprint{}, err
	}
	bytes, ok := metrics.sum(family, "", "")
	if !ok {
		return footprint{}, fmt.Errorf("the metrics of %s have no %s", endpoint, family)
	}
	started, _ := metrics.sum("process_start_time_seconds", "", "")
	return footprint{bytes, started}, nil
}
