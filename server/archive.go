package server

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/archive"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/member"
	"etcd.alt/internal/space/free"
)

// startArchive continues the archive in --archive-dir. It is called before any entry is applied.
func (m *Member) startArchive() error {
	c := m.config
	if c.ArchiveDir == "" {
		return nil
	}
	data := m.state.Data
	history, err := archive.History(m.fs, c.directory(), datadir.HomePath(m.fs, c.directory()))
	if err != nil {
		return err
	}
	m.archive.Store(archive.Start(archive.Options{
		FS:        datadir.Private(m.fs),
		Dir:       m.archiveDir(),
		Retention: c.ArchiveRetention,
		Settings:  archive.Settings{MaxLearners: int(c.MaxLearners), MinTTL: c.minTTL()},
		Base:      m.archiveBase,
		Now:       time.Now,
		History:   history,
		Logger:    m.logger,
	}, data.Recovered.Entries, data.Applied.Index))
	return nil
}

// archiveDir returns the folder of this member in --archive-dir.
func (m *Member) archiveDir() string {
	return filepath.Join(m.config.ArchiveDir, strconv.FormatUint(m.state.Data.Identity.MemberID, 16))
}

// archiveBase returns a snapshot of the state for the archive. It fails if the alarm CORRUPT is raised for this member, or if
// the snapshot cannot fit on the disk of the archive, which may also have the data directory.
// It first waits until the member is ready: an earlier state may lack that alarm, or lie before a gap in the archive.
func (m *Member) archiveBase() (archive.Snapshot, error) {
	if err := m.await(context.Background(), m.ready); err != nil {
		return nil, err
	}
	self := member.Alarm{MemberID: m.state.Data.Identity.MemberID, Type: etcdserverpb.AlarmType_CORRUPT}
	if slices.Contains(m.state.View().Members.Alarms, self) {
		return nil, errors.New("the alarm CORRUPT is raised for this member")
	}
	base, err := m.state.Backup(context.Background())
	if err != nil {
		return nil, err
	}
	if err := free.Require(m.archiveDir(), base.Bytes()); err != nil {
		return nil, errors.Join(err, base.Close())
	}
	return base, nil
}

// shedArchive keeps a stalled archive from filling the disk with the raft log.
func (m *Member) shedArchive() {
	if a := m.archive.Load(); a != nil {
		a.Shed(m.space.Trouble() != "")
	}
}

// retained returns the index of the last entry that the log may delete. The archive needs the
// later ones.
func (m *Member) retained() uint64 {
	if a := m.archive.Load(); a != nil {
		return a.Retained()
	}
	return math.MaxUint64
}

// archiveEntries passes applied entries to the archive.
func (m *Member) archiveEntries(entries []*raftpb.Entry) {
	if a := m.archive.Load(); a != nil {
		a.Take(entries)
	}
}

// archiveInstalled tells the archive that a snapshot has replaced the state.
func (m *Member) archiveInstalled(index uint64) {
	if a := m.archive.Load(); a != nil {
		a.Installed(index)
	}
}

// archived returns the index of the newest entry in the archive.
func (m *Member) archived() uint64 {
	if a := m.archive.Load(); a != nil {
		return a.Last()
	}
	return 0
}

// unarchived returns the number of applied entries that the archive does not have yet.
func (m *Member) unarchived() uint64 {
	a := m.archive.Load()
	if a == nil {
		return 0
	}
	last := a.Last() // read first, because it only grows up to the applied index
	return max(m.state.View().Applied, last) - last
}

// failedBases returns archive.Writer.FailedBases, or 0 without an archive.
func (m *Member) failedBases() uint64 {
	if a := m.archive.Load(); a != nil {
		return a.FailedBases()
	}
	return 0
}

// archiveCloseTimeout limits the wait for the disk of the archive at a stop.
const archiveCloseTimeout = 4 * drainTimeout

// closeData closes the archive, if there is one, and then the state, which the archive uses.
func (m *Member) closeData() error {
	a := m.archive.Load()
	if a == nil {
		return m.state.Close()
	}
	return closeAfterArchive(m.config.ArchiveDir, a.Close, m.state.Close)
}

// closeAfterArchive calls closeArchive and then closeState. If closeArchive takes too long, it returns an error, and both
// calls finish in the background.
func closeAfterArchive(dir string, closeArchive func(), closeState func() error) error {
	archived, closed := make(chan struct{}), make(chan error, 1)
	go func() {
		closeArchive()
		close(archived)
		closed <- closeState()
	}()
	select {
	case <-archived:
		return <-closed
	case <-time.After(archiveCloseTimeout):
		return fmt.Errorf("--archive-dir %s has not answered for %v; the raft log keeps the entries that are not archived", dir, archiveCloseTimeout)
	}
}
