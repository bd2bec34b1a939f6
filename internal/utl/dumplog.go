package utl

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/internal/datadir"
	"etcd.alt/internal/upstream"
	"etcd.alt/internal/wal"
)

func (t *tool) dumpLogCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dump-log <data directory>",
		Short: "Print the entries in the log of a stopped member",
		Long: `Print the entries in the log of a stopped member, one per line, as JSON. Passwords and tokens are left out.
With --upstream-wal, write the entries as a log of upstream's etcd instead. Tools for such logs read it. The
files have the hashes of passwords, as the log of the member does.`,
	}
	log := cmd.Flags().String("wal-dir", "", "directory of the log (default: where it was at the last start, unless that path was relative)")
	out := cmd.Flags().String("upstream-wal", "", "directory to make, with the entries as a log of upstream's etcd")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 {
			return &failure{exitArguments, fmt.Errorf("%s requires exactly one argument, a data directory", cmd.CommandPath())}
		}
		dump := t.printEntries
		if *out != "" {
			dump = func(c *wal.Content) error { return t.writeUpstreamLog(c, *out) }
		}
		if err := t.whenStopped(func() error { return datadir.ReadLog(vfs.Default, args[0], *log, dump) }); err != nil {
			return &failure{exitError, err}
		}
		return nil
	}
	return cmd
}

// entryLine is an entry as dump-log prints it.
type entryLine struct {
	Index   uint64          `json:"index"`
	Term    uint64          `json:"term"`
	Type    string          `json:"type"`
	Request json.RawMessage `json:"request,omitempty"`
	Error   string          `json:"error,omitempty"` // why there is no request
}

func (t *tool) printEntries(c *wal.Content) error {
	out := bufio.NewWriterSize(t.stdout, 1<<16)
	lines := json.NewEncoder(out)
	lines.SetEscapeHTML(false)
	err := c.EachEntry(func(e *raftpb.Entry) error {
		line := entryLine{Index: e.GetIndex(), Term: e.GetTerm(), Type: e.GetType().String()}
		request, err := describeEntry(e)
		if err != nil {
			line.Error = err.Error()
		}
		line.Request = request
		return lines.Encode(line)
	})
	return cmp.Or(err, out.Flush())
}

// writeUpstreamLog writes c to dir in upstream's WAL format. dir must be empty or absent.
func (t *tool) writeUpstreamLog(c *wal.Content, dir string) error {
	if names, err := content(dir); len(names) > 0 {
		return fmt.Errorf("--upstream-wal %q is not empty", dir)
	} else if err != nil {
		return err
	}
	fs := datadir.Private(vfs.Default)
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	log := &upstream.Log{ClusterID: c.ClusterID, MemberID: c.MemberID, HardState: c.HardState}
	// The initial snapshot record has no ConfState, as in upstream's logs before 3.5.
	at := &raftpb.SnapshotMetadata{Index: &c.Prev.Index, Term: &c.Prev.Term}
	if err := upstream.StreamLog(fs, dir, log, at, c.EachEntry); err != nil {
		return errors.Join(err, clean(dir))
	}
	t.log.Info("wrote the log", zap.String("dir", dir), zap.Uint64("after-index", c.Prev.Index), zap.Int("entries", c.Len))
	return nil
}
