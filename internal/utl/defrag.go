package utl

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/memory"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/space"
	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
)

func (t *tool) defragCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "defrag",
		Short: "Give back the space of deleted data in the directory of a stopped member",
		Args:  cobra.NoArgs,
	}
	dir := cmd.Flags().String("data-dir", "", "data directory of the member (required)")
	log := cmd.Flags().String("wal-dir", "", "directory of the log, if the member has --wal-dir")
	_ = cmd.MarkFlagRequired("data-dir")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := t.defragment(cmd.Context(), *dir, *log); err != nil {
			return &failure{exitError, fmt.Errorf("failed to defragment etcd data[%s]: %w", *dir, err)}
		}
		return nil
	}
	return cmd
}

func (t *tool) defragment(ctx context.Context, dir, log string) (err error) {
	d, err := t.openMember(dir, log)
	if err != nil {
		return err
	}
	defer func() { err = store.Join(err, d.Log.Close(), d.Close()) }()
	before, err := d.Store().DiskBytes()
	if err != nil {
		return err
	}
	t.log.Info("starting defragment", zap.Uint64("current-db-size-bytes", before))
	// The commit index on disk may lag, so a compaction after it may have been acknowledged.
	unapplied := d.Recovered.Entries[d.Applied.Index-d.Recovered.Prev.Index:]
	if d.Recovered.HardState.GetCommit() > d.Applied.Index || slices.ContainsFunc(unapplied, isCompaction) {
		t.log.Warn("the last entries are only in the log, so their compactions free no space: start the member and stop it with SIGTERM first",
			zap.Int("log-entries", len(unapplied)))
	}
	if err := countAndSweep(d); err != nil {
		return err
	}
	if err := d.Store().Defragment(ctx, nil); err != nil {
		return err
	}
	after, err := d.Store().DiskBytes()
	t.log.Info("finished defragment", zap.Uint64("current-db-size-bytes", after))
	return err
}

// isCompaction reports whether an entry has a request for a compaction.
func isCompaction(e *raftpb.Entry) bool {
	var r etcdserverpb.InternalRaftRequest
	return e.GetType() == raftpb.EntryNormal && r.UnmarshalVTUnsafe(e.GetData()) == nil && r.Compaction != nil
}

// sweepVersions is how many records countAndSweep deletes in one batch.
const sweepVersions = 10_000

// countAndSweep loads the keyspace, which tells the store the needed records. It then finishes an interrupted compaction.
func countAndSweep(d *datadir.Data) error {
	keys, err := mvcc.LoadContext(context.Background(), d.Store(), d.Applied.Revision, 0, memory.Spare())
	if err != nil {
		return err
	}
	for keys.SweepDue() {
		b := d.Store().NewBatch()
		if _, err := keys.Sweep(b, sweepVersions); err != nil {
			b.Discard()
			return err
		}
		if err := b.Commit(); err != nil {
			return err
		}
	}
	return nil
}

// openMember opens the data of a stopped member.
func (t *tool) openMember(dir, log string) (d *datadir.Data, err error) {
	if _, err := os.Stat(dir); err != nil {
		return nil, err
	}
	t.warnOfOwner(dir)
	err = t.whenStopped(func() (err error) {
		d, err = datadir.Open(datadir.Options{
			FS: vfs.Default, Path: dir, Log: log, WAL: wal.Options{Salt: rand.Uint64()},
			KeptEntries: 1, // applied entries are not needed
			// On a full disk, Look deletes the reserve.
			Locked: func() {
				space.New(space.Options{FS: vfs.Default, Data: dir, Log: dir, Reserve: datadir.ReservePath(vfs.Default, dir)}).Look(0)
			},
			Begin: func() (datadir.Beginning, error) {
				return datadir.Beginning{}, errors.New("there is no data of a member")
			},
		})
		return err
	})
	return d, err
}
