package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"etcd.alt/internal/archive"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
	"etcd.alt/test/sim/policy"
)

// Every fourth cluster has archives. Each host has an archive on a disk of its own, which can fail
// while the member keeps running. At the end, random revisions are restored and compared with the
// model. An archive may lack only the entries that its member got with a snapshot of the leader.

const (
	archiveDir       = "archive"
	archiveBase      = 80 * time.Second // the interval between base snapshots
	archiveRetention = time.Minute
	archiveSegment   = 8 << 10
	// restores is the number of random revisions that are restored from each archive, in addition
	// to the newest one.
	restores = 1
)

// hostArchive is the archive of a host, and the disk that it is on.
type hostArchive struct {
	*archive.Writer
	disk    *disk.FS
	fault   func(disk.Op, string) error // the fault injected into disk; nil for none
	reached uint64                      // the highest index archived so far
	missing [][2]uint64                 // index ranges that a snapshot may have skipped
	based   bool                        // a base was made
	owner   archive.Owner
}

// archives reports whether the hosts of this cluster have archives.
func (c *Cluster) archives() bool { return c.seed%4 == 2 }

// keptEntries limits the applied entries that a starting member loads. It is small, so that followers
// sometimes need entries that the leader has not loaded.
const keptEntries = 10

// kept returns how many applied entries a starting host loads for followers. With archives it
// returns 0, meaning all, because the archive may need them.
func (c *Cluster) kept() uint64 {
	if c.archives() {
		return 0
	}
	return keptEntries
}

// openArchive opens the host's archive when its member starts. The first call creates the archive's disk.
func (h *host) openArchive() {
	if !h.c.archives() {
		return
	}
	if h.archive == nil {
		h.archive = &hostArchive{disk: disk.New(), owner: archive.Owner{Boot: "first"}}
		h.c.clock.after(h.c.archiveDelay(5*time.Second, time.Minute), h.failArchiveDisk)
	}
	h.archive.owner.PID++
	h.archive.owner.ID = fmt.Sprint(h.archive.owner.PID)
	h.archive.Writer = archive.NewWriter(archive.Options{
		FS: h.archive.disk, Dir: archiveDir, Retention: archiveRetention, BasePause: archiveBase, SegmentBytes: archiveSegment,
		Settings: archive.Settings{MaxLearners: maxLearners, MinTTL: minTTL},
		Base:     h.archiveBase, Now: h.c.date, Logger: h.archiveLog(), Owner: h.archive.owner,
	}, h.data.Recovered.Entries, h.data.Applied.Index)
	h.after(h.c.archiveDelay(0, time.Second), h.tickArchive)
}

// archiveInstalled tells the archive that a snapshot has replaced the state.
func (h *host) archiveInstalled(index uint64) {
	if h.archive != nil {
		h.archive.Installed(index)
	}
}

// archiveDelay is like Cluster.between, but draws from archiveRand.
func (c *Cluster) archiveDelay(least, most time.Duration) time.Duration {
	return least + time.Duration(c.archiveRand.Int64N(int64(most-least)))
}

// date returns the simulated wall-clock time.
func (c *Cluster) date() time.Time { return time.Unix(1_800_000_000, 0).Add(c.clock.now) }

// archiveLog returns a logger for the archive that writes to the trace.
func (h *host) archiveLog() *zap.Logger {
	encoder := zapcore.NewConsoleEncoder(zapcore.EncoderConfig{MessageKey: "message"})
	return zap.New(zapcore.NewCore(encoder, traceWriter{h}, zap.InfoLevel))
}

// traceWriter writes lines about a host.
type traceWriter struct{ *host }

func (s traceWriter) Write(b []byte) (int, error) {
	s.c.tell("host %d: %s", s.id, bytes.TrimSpace(b))
	return len(b), nil
}

func (s traceWriter) Sync() error { return nil }

// tickArchive writes the waiting entries to the archive, and schedules itself again after a random delay.
func (h *host) tickArchive() {
	h.writeArchive()
	h.after(h.c.archiveDelay(10*time.Millisecond, 4*time.Second), h.tickArchive)
}

// writeArchive writes the waiting entries, and a base if one is due.
func (h *host) writeArchive() {
	err := h.archive.Write()
	h.archive.reached = max(h.archive.reached, h.archive.Last())
	if err == nil && h.archive.BaseDue() {
		if err = h.archive.AddBase(nil); err == nil {
			h.c.out.Bases++
			h.archive.based = true
		}
	}
	if err == nil && h.c.archiveRand.IntN(20) == 0 {
		h.intrude()
	}
	var used *archive.InUseError
	silent := errors.As(err, &used) && !used.Alive // after a power cut
	if err != nil && !silent && h.archive.fault == nil && h.damaged == "" {
		h.c.fail(fmt.Errorf("host %d: the archive: %w", h.id, err))
	}
}

// intrude opens a second writer on the archive's folder, as a duplicate of the member would. Its write must
// fail.
func (h *host) intrude() {
	other := archive.Options{
		FS: h.archive.disk, Dir: archiveDir, Retention: archiveRetention,
		Now: h.c.date, Logger: zap.NewNop(), Owner: archive.Owner{ID: "other", Boot: h.archive.owner.Boot},
	}
	if err := archive.NewWriter(other, nil, 0).Write(); err == nil {
		h.c.fail(fmt.Errorf("host %d: two members write to one archive", h.id))
	}
}

// archiveBase makes a snapshot for the archive.
func (h *host) archiveBase() (archive.Snapshot, error) {
	if h.damaged != "" {
		return nil, errNoSpace
	}
	// A backup begins with a flush.
	if err := h.writeDown(); err != nil {
		return nil, err
	}
	h.tables++
	return h.state.Backup(context.Background())
}

// takeApplied passes entries to the archive.
func (h *host) takeApplied(entries []*raftpb.Entry) {
	if h.archive != nil {
		h.archive.Take(entries)
	}
}

// retained implements replica.Config.Retained.
func (h *host) retained() uint64 {
	if h.archive == nil {
		return math.MaxUint64
	}
	return h.archive.Retained()
}

// noteSnapshot records that a snapshot at index to replaces the state and the log. Entries that are
// not archived yet then exist only in memory, so the archive may miss them.
func (h *host) noteSnapshot(to uint64) {
	if h.archive != nil && to > h.archive.reached {
		h.archive.missing = append(h.archive.missing, [2]uint64{h.archive.reached + 1, to})
	}
}

// failArchiveDisk makes the disk of an archive fail for 1 to 30 seconds, and then schedules the next
// failure. The failing calls are writes (a full disk), syncs, or nearly all calls (a missing disk).
func (h *host) failArchiveDisk() {
	if h.c.closing {
		return
	}
	failing := [][]disk.Op{
		{disk.OpWrite, disk.OpCreate},
		{disk.OpSync, disk.OpSyncDir},
		{disk.OpWrite, disk.OpCreate, disk.OpOpen, disk.OpRead, disk.OpSync, disk.OpMkdir, disk.OpRename, disk.OpRemove},
	}[h.c.archiveRand.IntN(3)]
	after := h.c.archiveRand.IntN(6)
	h.archive.fault = func(op disk.Op, _ string) error {
		for _, f := range failing {
			if op == f {
				if after--; after < 0 {
					return errInputOutput
				}
			}
		}
		return nil
	}
	h.archive.disk.Inject(h.archive.fault)
	h.c.out.Faults["failing disk of an archive"]++
	h.c.active++
	h.c.clock.after(h.c.archiveDelay(time.Second, 30*time.Second), func() {
		h.c.active--
		h.archive.fault = nil
		h.archive.disk.Inject(nil)
		h.c.clock.after(h.c.archiveDelay(5*time.Second, time.Minute), h.failArchiveDisk)
	})
}

// crashArchive crashes the archive's writer along with its member. If cut is true, the archive's disk
// loses power, too.
func (h *host) crashArchive(cut bool) {
	if h.archive == nil {
		return
	}
	image := h.archive.disk.KillImage()
	if cut {
		image = h.archive.disk.CrashImage(disk.Random(h.c.archiveRand.Uint64()))
		if h.c.archiveRand.IntN(4) == 0 { // rarely: after a reboot the writer waits for the old owner
			h.archive.owner.Boot = fmt.Sprint("after process ", h.archive.owner.PID)
		}
	}
	h.archive.disk = image
	h.archive.disk.Inject(h.archive.fault)
}

// archivesComplete reports whether the archive of every running member has a base and has reached the
// last entry. Unfinished archives are exempt.
func (c *Cluster) archivesComplete() bool {
	for _, h := range c.hosts {
		if h.archive != nil && h.up && !h.unfinished() && (h.archive.Last() != c.model.Index || !h.archive.HasBase()) {
			return false
		}
	}
	return true
}

// unfinished reports whether the archive lacks the last entry because the member received it in a
// snapshot. The archive detects the gap only when the next entry arrives.
func (h *host) unfinished() bool {
	n := len(h.archive.missing)
	return n > 0 && h.archive.missing[n-1][1] == h.c.model.Index && h.archive.Last() < h.c.model.Index
}

// checkArchives restores random revisions from all archives.
func (c *Cluster) checkArchives() error {
	if err := c.until(restTime, c.archivesComplete); err != nil {
		return fmt.Errorf("the archives: %w", err)
	}
	for _, h := range c.hosts {
		if h.archive == nil {
			continue
		}
		for range restores {
			if err := h.checkRestore(1+c.archiveRand.Int64N(c.model.Revision), false); err != nil {
				return err
			}
		}
		if h.up && !h.unfinished() {
			if err := h.checkRestore(c.model.Revision, true); err != nil {
				return err
			}
		}
	}
	return c.err
}

// checkRestore restores a revision and compares its keys with the model. If must is true, it restores the
// newest state instead, and tolerates no error.
func (h *host) checkRestore(revision int64, must bool) error {
	to := archive.Moment{Revision: revision}
	if must {
		to = archive.Moment{Time: h.c.date().Add(time.Second)} // the name of a base has its time rounded up
	}
	_, err := archive.Replay(h.archive.disk, archiveDir, to, "scratch", func(_ *store.Store, v *machine.View) error {
		if must {
			m := *h.c.model
			m.users, m.Leases = importedUsers(m.users, v.Auth), importedLeases(m.Leases, v.Leases)
			return verify(v, &m)
		}
		return verifyAt(v.Keys, h.c.model, revision)
	})
	var gap *archive.GapError
	var outside *archive.RangeError
	switch {
	case err == nil:
		h.c.out.Restores++
		return nil
	case !must && errors.As(err, &gap) && h.mayMiss(gap):
		h.c.out.Gaps++
		return nil
	case !must && !h.archive.based && (h.gone || h.unfinished()): // there was no time for a base
		return nil
	case !must && errors.As(err, &outside) && (outside.Oldest > revision || h.gone || h.unfinished()):
		return nil
	}
	return fmt.Errorf("host %d: restore %v from the archive: %w", h.id, to, err)
}

// importedUsers returns a copy of s with each user's Made and Changed taken from v, because a
// snapshot file does not store these auth revisions.
func importedUsers(s *policy.State, v *auth.View) *policy.State {
	imported := *s
	imported.Users = maps.Clone(s.Users)
	for name, u := range imported.Users {
		got, _ := v.User(name)
		u.Made, u.Changed = got.Made, got.Changed
		imported.Users[name] = u
	}
	return &imported
}

// importedLeases returns a copy of leases without the checkpoints that v lacks, because each lease in a
// snapshot file has its full TTL.
func importedLeases(leases map[int64]Lease, v *lease.View) map[int64]Lease {
	imported := maps.Clone(leases)
	for id, l := range imported {
		if got, _ := v.Get(id); got.Remaining == 0 {
			imported[id] = Lease{TTL: l.TTL}
		}
	}
	return imported
}

// mayMiss reports whether the member got all entries of a gap with snapshots.
func (h *host) mayMiss(gap *archive.GapError) bool {
	for at := gap.From; at <= gap.To; {
		next := at
		for _, m := range h.archive.missing {
			if m[0] <= next && next <= m[1] {
				next = m[1] + 1
			}
		}
		if next == at {
			return false
		}
		at = next
	}
	return true
}
