package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/auth"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/raft"
	"etcd.alt/internal/state"
	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
	"etcd.alt/internal/watch"
	"etcd.alt/test/sim/disk"
)

// Paths of a member's files on its disk.
const (
	dataDir = "data"
	logDir  = "data/log"
	// logFiles is in the path of each file of the log. A suffix would not do: an open segment keeps the name that it had as a spare.
	logFiles = logDir + "/"
)

// The settings that entries are applied with.
const (
	maxLearners = 1
	minTTL      = 2
)

// rooms holds the production components for one life of a member. They are opened as in package
// server, but with a disk in memory.
type rooms struct {
	state   *state.State
	data    *datadir.Data    // state.Data
	machine *machine.Machine // state.Machine
	node    *raft.Node
}

// opening has the settings for opening rooms.
type opening struct {
	fs *disk.FS
	// begin returns the initial members for a member without data.
	begin func() (datadir.Beginning, error)
	sizes sizes
	// kept limits the applied log entries that are read into memory; 0 for no limit.
	kept uint64
	// fatal is called when the storage engine has failed.
	fatal func(error)
	// sync runs each sync of the log.
	sync func(sync func() error) error
	// leased is called with changes of leases; may be nil.
	leased func([]lease.Change)
	// users is called with each new auth state before its publication; may be nil.
	users func(*auth.View)
	// applied is called with applied entries; may be nil.
	applied func([]*raftpb.Entry)
	// installed is called after a snapshot has replaced the state; may be nil.
	installed func(index uint64)
	// hash runs the hash of a compaction beside the loop; may be nil.
	hash func(step func() (more bool))
	// inbox is the limit of the hub's inbox in bytes; 0 for the default.
	inbox int
	// spare is the memory for the load of an index in bytes; 0 for no limit.
	spare int64
	// restarts makes each snapshot install end with state.ErrRestart, unless the member is empty.
	restarts bool
}

// keptEntryBytes is the data for each of the kept entries. With large values, a start keeps fewer entries.
const keptEntryBytes = 1 << 10

// open opens the rooms. After an error nothing remains open.
func (o opening) open() (*rooms, error) {
	st, err := state.Open(state.Options{
		Data: datadir.Options{
			FS: halfEvicted{o.fs}, Path: dataDir, Log: logDir,
			Store: store.Options{DisableAutomaticCompactions: true, SegmentBytes: o.sizes.valueSegment, OnFatal: o.fatal},
			WAL:   wal.Options{SegmentBytes: o.sizes.logSegment, Salt: 1, AroundSync: o.sync},
			Begin: o.begin, KeptEntries: o.kept, KeptBytes: int(o.kept) * keptEntryBytes,
			Background: func(do func()) { do() },
		},
		CacheBytes: o.sizes.cache, Machine: machine.Options{MaxLearners: maxLearners, MinTTL: minTTL, OnAuthChange: o.users, Hash: o.hash},
		SpareMemory:    func() int64 { return cmp.Or(o.spare, math.MaxInt64) },
		FitsInMemory:   func(int64) bool { return !o.restarts },
		Applied:        o.applied,
		Installed:      o.installed,
		OnLeaseChanges: o.leased, Watch: watch.Options{InboxBytes: o.inbox},
	})
	if err != nil {
		return nil, fmt.Errorf("start: %w", err)
	}
	r := &rooms{state: st, data: st.Data, machine: st.Machine}
	if err := r.agree(); err != nil {
		return nil, errors.Join(fmt.Errorf("start: %w", err), st.Data.Log.Close(), r.close())
	}
	return r, nil
}

// agree creates the raft Node from the log on disk.
func (r *rooms) agree() (err error) {
	d := r.data
	r.node, err = raft.New(raft.Config{
		ID: d.Identity.MemberID, ElectionTicks: 10, HeartbeatTicks: 1, PreVote: true,
		PrevIndex: d.Recovered.Prev.Index, PrevTerm: d.Recovered.Prev.Term,
		Entries: d.Recovered.Entries, HardState: d.Recovered.HardState,
		Applied: d.Applied.Index, ConfState: d.Applied.ConfState,
	})
	return err
}

// last returns the index of the last log entry that was recovered at the start.
func (r *rooms) last() uint64 {
	return r.data.Recovered.Prev.Index + uint64(len(r.data.Recovered.Entries))
}

// close closes the store and unlocks the directory. The Core closes the log.
func (r *rooms) close() error { return r.state.Close() }

// tables counts the flushes of a store since its last compaction.
type tables int

// mostTables is the number of flushes after which the simulator compacts the store. Automatic
// compactions are disabled, because they would run at nondeterministic times. Without any compaction
// the engine would stall writes at two dozen tables.
const mostTables = 10

// flush flushes a store. If mayCompact is set and the store has mostTables, it also compacts the store.
func (t *tables) flush(s *store.Store, mayCompact bool) error {
	if *t++; *t < mostTables || !mayCompact {
		return s.Flush()
	}
	*t = 0
	return errors.Join(s.Flush(), s.Compact())
}
