package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/internal/access"
	"etcd.alt/internal/convert"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/lessor"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/memory"
	"etcd.alt/internal/peerurl"
	"etcd.alt/internal/replica"
	"etcd.alt/internal/space"
	"etcd.alt/internal/state"
	"etcd.alt/internal/store"
	"etcd.alt/internal/upstream"
	"etcd.alt/internal/wal"
)

// openState opens the data directory, or creates it.
func (m *Member) openState(ctx context.Context) error {
	c := m.config
	if err := m.checkDirectories(); err != nil {
		return err
	}
	if err := convert.FromUpstream(ctx, convert.Options{FS: m.fs, Path: c.directory(), Log: c.WALDir, Lock: upstream.Lock, Logger: m.logger}); err != nil {
		return err
	}
	logPath := datadir.LogPath(m.fs, c.directory(), c.WALDir)
	data, log := m.plan(c.directory()), m.plan(logPath)
	began := time.Now()
	m.leases = lessor.NewClock(c.ElectionTimeout, func() time.Duration { return time.Since(began) })
	m.users = access.NewUsers()
	m.hashes = make(hashQueue, 1)
	o := state.Options{
		Data: datadir.Options{
			FS:          m.fs,
			Path:        c.directory(),
			Log:         c.WALDir,
			Placeholder: c.SnapDBPlaceholder,
			Store: store.Options{
				Logger:        storeLogger{m.logger.Named("store").Sugar()},
				MemTableBytes: uint64(data.MemTable),
				CacheBytes:    blockCacheBytes(memory.Usable()),
				MaxOpenFiles:  m.listeners.shares.Tables,
				OnFatal:       func(err error) { m.fail(fmt.Errorf("the store has failed: %w", err)) },
				AroundCommit:  m.counts.AroundCommit,
				BeforeRetry:   func() { time.Sleep(retrySpan) },
				Pace:          m.pace,
				LimitCPU:      m.limitCPU,
				LittleSpace:   m.littleSpace,
				SampleTimeout: func() <-chan time.Time { return time.After(sampleSpan) },
			},
			WAL: wal.Options{
				Salt:         rand.Uint64(),
				NoSync:       c.UnsafeNoFsync,
				AroundSync:   m.slowSyncs(time.Now),
				AroundWrite:  m.counts.AroundWrite,
				SegmentBytes: log.Segment,
				KeepFree:     log.Low,
				LittleSpace:  m.littleSpace,
			},
			Begin: func() (datadir.Beginning, error) {
				begin, err := m.begin(ctx)
				// After a signal the requests to other members fail. These failures must not be taken to mean that this
				// member has never started.
				return begin, cmp.Or(err, ctx.Err())
			},
			Locked: func() {
				m.space = space.New(space.Options{FS: datadir.Private(m.fs), Data: c.directory(), Log: logPath, Logger: m.logger.Named("space"),
					Reserve: datadir.ReservePath(m.fs, c.directory())})
				m.space.Look(0)
			},
			Room:             m.roomBy((*space.Watch).AdmitFiles),
			RoomToReceive:    m.roomBy((*space.Watch).AdmitSnapshot),
			Pace:             m.pace,
			AroundCheckpoint: m.counts.AroundCheckpoint,
			Now:              time.Now,
		},
		Opened:       m.logTornTail,
		CacheBytes:   c.cacheLimit(memory.Usable),
		ScaleCache:   c.CacheBytes == AutomaticCache,
		SpareMemory:  memory.Spare,
		FitsInMemory: m.fitsInMemory,
		Machine: machine.Options{
			Quota: c.quota(), MaxLearners: int(c.MaxLearners), MinTTL: c.minTTL(),
			OnAuthChange: m.users.OnAuthChange, Compaction: m.compactions(), Hash: m.hashes.put,
		},
		OnLeaseChanges:   m.leases.Applied,
		OnLogins:         m.users.OnLogins,
		RoomToDefragment: m.roomBy((*space.Watch).AdmitDefragment),
		AroundDefragment: m.defragment,
		PaceBackup:       m.paceBackup,
		Applied: func(entries []*raftpb.Entry) {
			m.activity.Note() // a follower takes part in writes without having clients
			m.archiveEntries(entries)
		},
		Installed: m.archiveInstalled,
		Failed:    func(err error) { m.logger.Warn("failed to delete files of a snapshot", zap.Error(err)) },
	}
	if c.ArchiveDir == "" && !c.RepairCorruption { // both may need earlier entries
		o.Data.KeptEntries, o.Data.KeptBytes = replica.KeptEntries, replica.KeptBytes
	}
	var err error
	if m.state, err = state.OpenContext(ctx, o); err != nil {
		return err
	}
	if err := m.repair(ctx, o); err != nil {
		return err
	}
	for _, warning := range m.state.Data.Warnings() {
		m.logger.Warn(warning)
	}
	if err := m.forceNewCluster(ctx); err != nil {
		return fmt.Errorf("--force-new-cluster: %w", errors.Join(err, m.state.Data.Log.Close()))
	}
	return nil
}

// logTornTail logs the bytes that were erased from the log of d, if any. No later start can report them.
func (m *Member) logTornTail(d *datadir.Data) {
	if cut := d.Recovered.Cut; cut != nil {
		m.logger.Info("cut the torn end of the log: it was being written when the member stopped",
			zap.String("file", cut.File), zap.Int64("offset", cut.Offset), zap.Int64("bytes", cut.Bytes))
	}
}

// checkDirectories returns an error that names the flag if --data-dir or --wal-dir exists but
// cannot be read, for example because it belongs to another user. It also applies datadir.CheckPath.
func (m *Member) checkDirectories() error {
	for _, d := range [...]struct{ flag, path string }{{"--data-dir", m.config.directory()}, {"--wal-dir", m.config.WALDir}} {
		if d.path == "" {
			continue
		}
		if err := datadir.CheckPath(d.path, m.config.directory()); err != nil {
			return fmt.Errorf("%s: %w", d.flag, err)
		}
		if _, err := m.fs.List(d.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s: %w", d.flag, err)
		}
	}
	return nil
}

// initialCluster returns the settings that name the members of a new cluster.
func (c *Config) initialCluster() *peerurl.Cluster {
	return &peerurl.Cluster{
		Name: c.Name, Advertised: c.InitialAdvertisePeerURLs, Initial: c.InitialCluster, Token: c.InitialClusterToken,
		Unnamed: c.InitialClusterState == stateExisting,
	}
}

// begin returns the start state of a member without data: a new cluster, or an existing one
// that it joins.
func (m *Member) begin(ctx context.Context) (datadir.Beginning, error) {
	c := m.config
	if c.ForceNewCluster {
		return datadir.Beginning{}, fmt.Errorf("--force-new-cluster goes on with the data of a member, and there is none in --data-dir %s: is it spelled right, and its disk there?", c.directory())
	}
	m.peerPort.hasNoData()
	members, self, err := m.firstMembers(ctx)
	switch {
	case err != nil:
		return datadir.Beginning{}, err
	case c.InitialClusterState == stateNew:
		return datadir.Beginning{Self: self.ID, Members: members}, m.checkNew(ctx, members, self)
	}
	return m.join(ctx, members, self)
}

// defragment runs a defragmentation, and logs its start and its end.
func (m *Member) defragment(run func() error) error {
	before, _ := m.state.DiskBytes()
	m.logger.Info("starting defragment", zap.Uint64("current-db-size-bytes", before))
	began := time.Now()
	if err := m.counts.AroundDefrag(run); err != nil {
		m.logger.Warn("failed to defragment", zap.Error(err))
		return err
	}
	after, _ := m.state.DiskBytes()
	m.logger.Info("finished defragment", zap.Duration("took", time.Since(began)), zap.Uint64("current-db-size-bytes", after))
	return nil
}

// roomBy returns a function that returns an error if admit finds no disk space for files of a size.
func (m *Member) roomBy(admit func(*space.Watch, int64) bool) func(bytes int64) error {
	return func(bytes int64) error {
		if admit(m.space, bytes) {
			return nil
		}
		return fmt.Errorf("there is no room for files of %d bytes: %s", bytes, m.space.Describe())
	}
}

// littleSpace reports whether puts are refused for lack of disk space. m.space is set before the store and the log are opened.
func (m *Member) littleSpace() bool { return m.space.Low() }

// plan returns the sizes for the file system of a directory. If the size of the disk is
// unknown, they are those for a large one.
func (m *Member) plan(path string) space.Plan {
	u, err := space.Usage(m.fs, path)
	if err != nil || u.TotalBytes == 0 {
		return space.PlanFor(math.MaxInt64, 0)
	}
	return space.PlanFor(int64(min(u.TotalBytes, math.MaxInt64)), 0)
}
