package store

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Logger receives the messages of the engine for operators. It must not block.
type Logger interface {
	Infof(format string, args ...any)
	Errorf(format string, args ...any)
}

// Options has the location of a store and its limits.
type Options struct {
	FS  vfs.FS // the disk; vfs.Default when nil
	Dir string // the directory of the store

	Logger Logger // nil: the engine is silent

	MemTableBytes uint64 // 16 MiB when 0
	CacheBytes    int64  // size of the engine's block cache; 4 MiB when 0. Package mvcc caches values
	MaxOpenFiles  int    // tables that stay open; the engine's default when 0
	SegmentBytes  int64  // size of a full segment; segment.DefaultBytes when 0

	// InEngine keeps records in the engine, as the first released version does. It is for copies that members of that version read.
	InEngine bool

	// Pace, if set, is called when records are about to be rewritten in the background. The rewrite then calls rest regularly, and rest may
	// sleep to leave time for requests.
	Pace func() (rest func())
	// LimitCPU, if set, is called for each write to a table, and for each record of a segment that is rewritten. It may sleep, and
	// must be safe for concurrent use. It is not called while writes may stall, or while the disk is nearly full.
	LimitCPU func()

	// LittleSpace, if set, reports whether the disk is nearly full. Segments with little garbage are then rewritten, too.
	LittleSpace func() bool
	// Shared, if set, reports whether a checkpoint of the store exists, or another store is being written beside it. On a nearly full
	// disk, rewrites wait meanwhile.
	Shared func() bool

	// SampleTimeout, if set, is called when a commit, a flush or MayStall begins to wait for the engine's metrics. The wait ends when the
	// returned channel receives. MayStall then returns true until the metrics arrive. Without SampleTimeout the wait has no limit.
	SampleTimeout func() <-chan time.Time

	// OnFatal is called once, when the engine has failed and this member has to stop. Either a background write has failed, for example
	// on a full disk, or a file is damaged, or the engine has given up. It is called on a goroutine of the engine or of a reader. It must
	// return, and must not call the store.
	OnFatal func(error)

	// OnFlush is for tests. If set, it is called when a flush has ended, on a goroutine of the engine and under the
	// engine's lock. It must not call the store or block.
	OnFlush func()

	// AroundCommit, if set, wraps the write of each non-empty batch to the engine, for example to
	// measure it. It must call commit once and return its error. Several goroutines may call it.
	AroundCommit func(commit func() error) error

	// BeforeRetry, if set, is called when a compaction has read a damaged file. The engine retries without a pause until the store is closed,
	// so BeforeRetry should wait for some milliseconds. It is called under the engine's lock and must not call the store.
	BeforeRetry func()

	// ReadOnly opens an existing store, such as a checkpoint, for reading only.
	ReadOnly bool

	// MustExist makes Open fail if there is no store.
	MustExist bool

	// DisableAutomaticCompactions is for the simulator, which calls Compact itself. No
	// background work starts except flushes.
	DisableAutomaticCompactions bool

	skipRecords  bool // the segments are not opened; see Inspect
	deleteUnused bool // see removeReplaced
}

const (
	defaultMemTableBytes = 16 << 20

	// defaultCacheBytes is small, because the load of the index fills the cache, and the C library keeps that memory. Under
	// writes, more would gain little: the engine subtracts its memtables from the cache.
	defaultCacheBytes = 4 << 20

	// memTableStop is how many full memtables may add up before the engine stalls writes: one being written, one being
	// flushed, and two more for a slow disk.
	memTableStop = 4

	// l0Stop is the number of overlapping tables in level 0 at which the engine stalls writes. Tables with only index
	// entries do not overlap. Only tables with meta, auth, lease, member or alarm keys do.
	l0Stop = 24

	// mostCompactions limits the compactions of the engine that run at once. The engine adds one for each 10 overlapping
	// tables in level 0. Each flush adds such a table, and a compaction of entries may take seconds. With only one
	// compaction at a time, writes would stall until its end.
	mostCompactions = 3

	// engineFormat pins the format of the engine's files, so that an upgrade of the library does not change them by itself.
	engineFormat = pebble.FormatValueSeparation
)

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	if o.MemTableBytes == 0 {
		o.MemTableBytes = defaultMemTableBytes
	}
	if o.CacheBytes == 0 {
		o.CacheBytes = defaultCacheBytes
	}
	if o.SampleTimeout == nil {
		o.SampleTimeout = func() <-chan time.Time { return nil }
	}
	if o.Pace == nil {
		o.Pace = func() (rest func()) { return nil }
	}
	return o
}

// engineOptions returns the options of the engine.
func (s *Store) engineOptions() *pebble.Options {
	o := &pebble.Options{
		FS:                          recordsFirst{s.opts.FS, s},
		Logger:                      engineLogger{s},
		DisableWAL:                  true, // the raft log is the write-ahead log
		FormatMajorVersion:          engineFormat,
		MemTableSize:                s.opts.MemTableBytes,
		MemTableStopWritesThreshold: memTableStop,
		CacheSize:                   s.opts.CacheBytes,
		L0CompactionThreshold:       4,
		L0StopWritesThreshold:       l0Stop,
		ReadOnly:                    s.opts.ReadOnly,
		ErrorIfNotExists:            s.opts.ReadOnly || s.opts.MustExist,
		DisableAutomaticCompactions: s.opts.DisableAutomaticCompactions,
		DisableTableStats:           s.opts.DisableAutomaticCompactions, // they are loaded by a goroutine of their own
		EventListener: &pebble.EventListener{
			BackgroundError: s.backgroundError,
			CompactionEnd:   s.compactionEnded,
			DataCorruption:  s.corrupted,
			FlushBegin:      func(pebble.FlushInfo) { s.needed.Store(s.records.Appended()) },
			FlushEnd:        s.flushEnded,
			WriteStallBegin: func(pebble.WriteStallBeginInfo) { s.stall.stalled.Store(true) },
			WriteStallEnd:   func() { s.stall.stalled.Store(false) },
		},
	}
	o.MaxOpenFiles = s.opts.MaxOpenFiles
	o.Experimental.CompactionScheduler = s.merging
	o.CompactionConcurrencyRange = func() (lower, upper int) {
		if s.littleSpace() { // the remaining space is planned for the output of one compaction
			return 1, 1
		}
		return 1, mostCompactions
	}
	// A backlog in lower levels and deleted entries delay no write, so they add no compaction.
	o.Experimental.CompactionDebtConcurrency = math.MaxInt64
	o.Experimental.CompactionGarbageFractionForMaxConcurrency = func() float64 { return 0 }
	// Compactions move the tables of a flush to lower levels as they are. Large tables keep their number small: about a thousand for 8 GB of
	// tables.
	for i := range o.TargetFileSizes {
		o.TargetFileSizes[i] = min(int64(8<<20)<<i, 64<<20)
	}
	o.FlushSplitBytes = 16 << 20
	// Tables end where the entries begin, and where the records begin. Otherwise the first entries of each flush would share a table with
	// the applied record and the leases, and would be rewritten with them.
	o.Experimental.SpanPolicyFunc = func(start []byte) (pebble.SpanPolicy, []byte, error) {
		switch {
		case len(start) == 0 || start[0] < entryPrefix:
			return pebble.SpanPolicy{}, []byte{entryPrefix}, nil
		case start[0] < recordPrefix:
			return pebble.SpanPolicy{}, []byte{recordPrefix}, nil
		}
		return pebble.SpanPolicy{}, nil, nil
	}
	// Keys are rarely read repeatedly from the engine, so compactions that only speed up reads gain nothing.
	o.Experimental.ReadSamplingMultiplier = -1
	// Snappy halves the size of entries, and costs less CPU time than the writes that it saves. A stronger compression would take more of
	// the cores that serve requests, at every flush.
	for i := range o.Levels {
		o.Levels[i].Compression = func() *sstable.CompressionProfile { return sstable.SnappyCompression }
		o.Levels[i].BlockSize = 32 << 10 // entries are read in scans, which cost more with the default of 4 KiB
	}
	return o
}

func (s *Store) flushEnded(info pebble.FlushInfo) {
	s.flushErr.Store(&info.Err)
	s.flushes.Add(1)
	s.asked.Store(false)
	s.flushAgain()
	s.outdateSample()
	if s.opts.OnFlush != nil {
		s.opts.OnFlush()
	}
}

// backgroundError receives errors of the engine's background work. flushEnded has already seen
// a failed flush, but cannot distinguish it from a flush of nothing, which also "fails". Other
// errors, such as a failed statfs, are only logged.
func (s *Store) backgroundError(err error) {
	if flush := s.flushErr.Load(); flush != nil && *flush != nil && errors.Is(err, *flush) {
		s.fatal(fmt.Errorf("flush: %w", err))
	}
	if s.alive() == nil {
		engineLogger{s}.Errorf("background error: %v", err)
	}
}

// corrupted marks the store as dead after a read has found damage. The engine calls it within the read, sometimes with
// its locks held, so corrupted must not block.
func (s *Store) corrupted(info pebble.DataCorruptionInfo) {
	s.damage(fmt.Errorf("%s is damaged: %w", info.Path, info.Details))
}

// damage marks the store as dead after a fault that leaves the engine able to close.
func (s *Store) damage(err error) {
	if s.alive() == nil {
		s.damaged.Store(true)
	}
	s.die(err, true)
}

// compactionEnded marks the store as dead after a compaction that failed.
func (s *Store) compactionEnded(info pebble.CompactionInfo) {
	switch {
	case info.Err == nil:
		s.outdateSample()
	case errors.Is(info.Err, pebble.ErrCancelledCompaction):
	case pebble.IsCorruptionError(info.Err):
		s.damage(fmt.Errorf("compaction: %w", info.Err)) // corrupted has named the file before
		if s.opts.BeforeRetry != nil {
			s.opts.BeforeRetry()
		}
	default:
		s.fatal(fmt.Errorf("compaction: %w", info.Err))
	}
}

// fatal marks the store as dead and never returns. A goroutine of the engine calls it after a failed write. If
// fatal returned, the engine would exit the process, or repeat a failed flush a hundred thousand times a second.
func (s *Store) fatal(err error) {
	s.failing.Do(func() { close(s.failed) })
	s.die(err, true)
	select {}
}

// engineLogger passes the messages of the engine to Options.Logger. The engine's Fatalf never returns.
type engineLogger struct{ store *Store }

func (l engineLogger) Infof(format string, args ...any) {
	if l.store.opts.Logger != nil {
		l.store.opts.Logger.Infof(format, args...)
	}
}

func (l engineLogger) Errorf(format string, args ...any) {
	if l.store.opts.Logger != nil {
		l.store.opts.Logger.Errorf(format, args...)
	}
}

func (l engineLogger) Fatalf(format string, args ...any) {
	err := &engineFailure{text: fmt.Sprintf(format, args...)}
	for _, arg := range args {
		if cause, ok := arg.(error); ok {
			err.cause = cause
		}
	}
	l.store.fatal(err)
}

// engineFailure is a message of the engine's Fatalf. The engine formats the cause with %v, which would hide it from errors.Is.
type engineFailure struct {
	text  string
	cause error
}

func (e *engineFailure) Error() string { return e.text }
func (e *engineFailure) Unwrap() error { return e.cause }

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
