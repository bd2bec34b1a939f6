package archive

import (
	"bytes"
	crand "crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/backup"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/member"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// history is a state machine, its log, and the hashes of each revision while it was the newest: a
// compaction changes the hash, but not the revision.
type history struct {
	t       *testing.T
	store   *store.Store
	machine *machine.Machine
	log     []*raftpb.Entry
	hashes  map[int64][]uint32
	rng     *rand.Rand
}

func newHistory(t *testing.T) *history {
	s, err := store.Open(store.Options{FS: disk.New(), Dir: "store", DisableAutomaticCompactions: true})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	u, err := mvcc.Load(s, 1, 1)
	require.NoError(t, err)
	h := &history{t: t, store: s, hashes: map[int64][]uint32{}, rng: rand.New(rand.NewPCG(1, 1))}
	h.machine, err = machine.New(s, u, machine.Options{MaxLearners: 1})
	require.NoError(t, err)
	first, err := member.Bootstrap([]member.Member{{ID: 1, Name: "one", PeerURLs: []string{"http://127.0.0.1:1"}}})
	require.NoError(t, err)
	h.apply(first[0])
	return h
}

func (h *history) apply(e *raftpb.Entry) []*raftpb.Entry {
	h.t.Helper()
	e.Index, e.Term = new(uint64(len(h.log)+1)), proto.Uint64(1)
	h.log = append(h.log, e)
	_, err := h.machine.Apply(h.log[len(h.log)-1:], func(uint64) bool { return false })
	require.NoError(h.t, err)
	keys := h.machine.View().Keys
	sum, err := keys.Hash(0)
	require.NoError(h.t, err)
	h.hashes[keys.Revision] = append(h.hashes[keys.Revision], sum.Hash)
	return h.log[len(h.log)-1:]
}

// write applies a random request.
func (h *history) write() []*raftpb.Entry {
	r := &etcdserverpb.InternalRaftRequest{}
	key := fmt.Appendf(nil, "key-%d", h.rng.IntN(20))
	switch h.rng.IntN(10) {
	case 0:
		r.DeleteRange = &etcdserverpb.DeleteRangeRequest{Key: key}
	case 1:
		if now := h.machine.View().Keys; now.Revision > max(now.Compacted, 0)+5 {
			r.Compaction = &etcdserverpb.CompactionRequest{Revision: now.Revision - 5}
			break
		}
		fallthrough
	default:
		r.Put = &etcdserverpb.PutRequest{Key: key, Value: make([]byte, h.rng.IntN(100))}
	}
	return h.request(r)
}

func (h *history) put(value []byte) []*raftpb.Entry {
	h.t.Helper()
	return h.request(&etcdserverpb.InternalRaftRequest{Put: &etcdserverpb.PutRequest{Key: []byte("key"), Value: value}})
}

func (h *history) request(r *etcdserverpb.InternalRaftRequest) []*raftpb.Entry {
	h.t.Helper()
	r.Header = &etcdserverpb.RequestHeader{ID: h.rng.Uint64()}
	data, err := r.MarshalVT()
	require.NoError(h.t, err)
	return h.apply(&raftpb.Entry{Data: data})
}

// state is the present state of a history as a snapshot file.
type state struct {
	*backup.Snapshot
	at  *machine.View
	age time.Duration
}

func (s *state) Position() (uint64, int64) { return s.at.Applied, s.at.Keys.Revision }
func (s *state) Age() time.Duration        { return s.age }
func (s *state) Close() error              { return nil }

func (h *history) snapshot() (Snapshot, error) {
	s, err := backup.New(h.store)
	return &state{Snapshot: s, at: h.machine.View()}, err
}

func (h *history) options(fs *disk.FS) Options {
	return Options{
		FS: fs, Dir: "archive", Retention: time.Hour, Settings: Settings{MaxLearners: 1}, Now: time.Now, Logger: zap.NewNop(),
		Base:  func() (Snapshot, error) { return nil, errors.New("there is none") },
		Owner: Owner{ID: crand.Text(), Boot: "same"},
	}
}

// whole waits until all entries are in the archive.
func (h *history) whole(a *Archive) {
	require.Eventually(h.t, func() bool { return a.Last() == uint64(len(h.log)) }, time.Minute, time.Millisecond)
}

// base adds the present state to the archive.
func (h *history) base(fs *disk.FS) {
	h.t.Helper()
	s, err := h.snapshot()
	require.NoError(h.t, err)
	var b bytes.Buffer
	_, err = s.WriteTo(&b)
	require.NoError(h.t, err)
	index, revision := s.Position()
	require.NoError(h.t, fs.WriteFile(filepath.Join("archive", baseName(index, revision, time.Now())), b.Bytes()))
}

func (h *history) requireRevision(fs *disk.FS, revision int64) {
	h.t.Helper()
	path := filepath.Join(h.t.TempDir(), "restored.db")
	out, err := os.Create(path)
	require.NoError(h.t, err)
	got, err := Restore(fs, "archive", Moment{Revision: revision}, "scratch", out)
	require.NoError(h.t, err)
	require.NoError(h.t, out.Close())
	require.Equal(h.t, revision, got.Revision)
	file, err := backup.Open(vfs.Default, path)
	require.NoError(h.t, err)
	defer file.Close()
	sum, err := file.HashKV(0)
	require.NoError(h.t, err)
	require.Contains(h.t, h.hashes[revision], sum.Hash, "revision %d", revision)
}

// A member is killed again and again, and the disk of its archive loses what was not synced. The member
// still has its log. Every revision can be restored.
func TestArchive_KeepsEveryRevisionOfAKilledMember(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	for range 20 {
		h.write()
	}
	a := Start(h.options(fs), h.log, uint64(len(h.log)))
	h.whole(a)
	h.base(fs)
	a.Close()
	first := h.machine.View().Keys.Revision
	for life := range 20 {
		a := Start(h.options(fs), h.log, uint64(len(h.log)))
		for range h.rng.IntN(30) {
			a.Take(h.write())
			if h.rng.IntN(40) == 0 {
				h.whole(a)
				h.base(fs)
			}
		}
		crashed := fs.CrashImage(disk.Random(uint64(life)))
		a.Close()
		fs = crashed
	}
	Start(h.options(fs), h.log, uint64(len(h.log))).Close()
	last := h.machine.View().Keys.Revision
	require.Greater(t, last, first+100)
	for revision := first; revision <= last; revision += 1 + int64(h.rng.IntN(10)) {
		h.requireRevision(fs, revision)
	}
	h.requireRevision(fs, last)
	_, err := Restore(fs, "archive", Moment{Revision: last + 1}, "scratch", nil)
	require.ErrorContains(t, err, fmt.Sprintf("ends at revision %d", last))
	_, err = Restore(fs, "archive", Moment{Revision: first - 1}, "scratch", nil)
	require.ErrorContains(t, err, "the oldest is revision")
}

// A gap is logged, named by a restore, and followed by a base.
func TestArchive_NamesAGap(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	logged, lines := observer.New(zap.WarnLevel)
	o := h.options(fs)
	o.Logger = zap.New(logged)
	w := NewWriter(o, h.log, uint64(len(h.log)))
	require.NoError(t, w.Write())
	h.base(fs)
	for range 30 {
		h.write()
	}
	before, missing := h.machine.View().Keys.Revision, uint64(len(h.log))
	w.Take(h.write()) // a snapshot had the entries before it
	require.NoError(t, w.Write())
	require.Len(t, lines.FilterMessageSnippet("the archive has a gap").All(), 1)
	require.True(t, w.BaseDue())
	_, err := Restore(fs, "archive", Moment{Revision: before}, "scratch", nil)
	var gap *GapError
	require.ErrorAs(t, err, &gap)
	require.Equal(t, [2]uint64{2, missing}, [2]uint64{gap.From, gap.To})
	w.Close()

	again := NewWriter(o, h.log, uint64(len(h.log)))
	require.NoError(t, again.Write())
	require.True(t, again.BaseDue(), "no base was made since the gap")
	h.base(fs)
	h.requireRevision(fs, h.machine.View().Keys.Revision)
}

// A member that was restored from a backup may have its old ID. Its new history does not continue the old
// archive.
func TestArchive_KeepsTheHistoryOfARestoredMemberApart(t *testing.T) {
	old, fs := newHistory(t), disk.New()
	for range 50 {
		old.write()
	}
	w := NewWriter(old.options(fs), old.log, uint64(len(old.log)))
	require.NoError(t, w.Write())
	w.Close()
	old.base(fs)
	for name, writes := range map[string]int{"shorter": 5, "longer": 100} {
		h := newHistory(t)
		h.rng = rand.New(rand.NewPCG(2, uint64(writes)))
		for range writes {
			h.write()
		}
		w := NewWriter(h.options(fs), h.log, uint64(len(h.log)))
		require.NoError(t, w.Write(), name)
		w.Close()
		require.Equal(t, uint64(len(h.log)), w.Last(), name)
		h.base(fs)
		h.requireRevision(fs, h.machine.View().Keys.Revision)
	}
	names, err := fs.List(".")
	require.NoError(t, err)
	require.Subset(t, names, []string{"archive", "archive-1", "archive-2"})
}

// At its first start, a member that was restored from a backup has an empty log. It may have its old ID, and its
// new entries have the indices of old ones.
func TestArchive_BeginsAnewAfterARestoreFromABackup(t *testing.T) {
	old, fs := newHistory(t), disk.New()
	for range 50 {
		old.write()
	}
	w := NewWriter(old.options(fs), old.log, uint64(len(old.log)))
	require.NoError(t, w.Write())
	w.Close()
	old.base(fs)

	h := newHistory(t)
	h.rng = rand.New(rand.NewPCG(2, 2))
	w = NewWriter(h.options(fs), nil, uint64(len(h.log)))
	require.NoError(t, w.Write())
	w.Take(h.write())
	require.NoError(t, w.Write())
	h.base(fs)
	for range 20 {
		w.Take(h.write())
	}
	require.NoError(t, w.Write())
	require.Equal(t, uint64(len(h.log)), w.Last())
	h.requireRevision(fs, h.machine.View().Keys.Revision)
}

// A member whose log was replaced by a snapshot of the leader continues its archive, with a gap.
func TestArchive_ContinuesAfterASnapshotOfTheLeader(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	w := NewWriter(h.options(fs), h.log, uint64(len(h.log)))
	require.NoError(t, w.Write())
	w.Close()
	h.base(fs)
	for range 20 {
		h.write()
	}
	w = NewWriter(h.options(fs), nil, uint64(len(h.log)))
	require.NoError(t, w.Write())
	w.Take(h.write())
	require.NoError(t, w.Write())
	names, err := fs.List(".")
	require.NoError(t, err)
	require.Equal(t, []string{"archive"}, names)
	require.True(t, w.BaseDue())
}

// The end of the archive cannot be read for a moment. It must not be replaced by the part that could: the log of
// the member does not have the rest any more.
func TestArchive_KeepsWhatItCannotRead(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	w := NewWriter(h.options(fs), h.log, 1)
	require.NoError(t, w.Write())
	h.base(fs)
	for range 200 { // more than a reader reads at once
		w.Take(h.put(make([]byte, 10<<10)))
	}
	require.NoError(t, w.Write())
	w.Close()
	reads := 0
	fs.Inject(func(o disk.Op, path string) error {
		if o == disk.OpRead && strings.HasSuffix(path, ".log") {
			if reads++; reads > 1 {
				return syscall.EIO
			}
		}
		return nil
	})
	last := uint64(len(h.log))
	w = NewWriter(h.options(fs), h.log[last-1:], last)
	require.Error(t, w.Write())
	fs.Inject(nil)
	require.NoError(t, w.Write())
	require.Equal(t, last, w.Last())
	for _, revision := range []int64{1, 50, h.machine.View().Keys.Revision} {
		h.requireRevision(fs, revision)
	}
}

// The settings of a member change at a restart. What it applied before keeps its effects.
func TestArchive_KeepsTheSettingsOfOldEntries(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	o := h.options(fs)
	o.Settings.MinTTL = 2
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	h.base(fs)
	grant := func(id int64) []*raftpb.Entry {
		return h.request(&etcdserverpb.InternalRaftRequest{LeaseGrant: &etcdserverpb.LeaseGrantRequest{ID: id, TTL: 1}})
	}
	w.Take(grant(1))
	require.NoError(t, w.Write())
	w.Close()
	o.Settings.MinTTL = 15
	w = NewWriter(o, h.log, uint64(len(h.log)))
	require.NoError(t, w.Write())
	w.Take(grant(2))
	require.NoError(t, w.Write())
	_, err := Replay(fs, "archive", Moment{Time: time.Now().Add(time.Hour)}, "scratch", func(_ *store.Store, v *machine.View) error {
		for id, ttl := range map[int64]int64{1: 2, 2: 15} {
			l, ok := v.Leases.Get(id)
			require.True(t, ok)
			require.Equal(t, ttl, l.TTL)
		}
		return nil
	})
	require.NoError(t, err)
}

// A read-only file system above the folder may be unable to sync its folders.
func TestArchive_NeedsNoSyncOfOtherFolders(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	fs.Inject(func(o disk.Op, path string) error {
		if o == disk.OpSyncDir && path != "archive" {
			return syscall.EINVAL
		}
		return nil
	})
	require.NoError(t, NewWriter(h.options(fs), h.log, 1).Write())
}

// The entries of a failed write are kept until the disk works again, and the log must keep them until then.
func TestArchive_WaitsForItsDisk(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	w := NewWriter(h.options(fs), h.log, 1)
	require.NoError(t, w.Write())
	h.base(fs)
	require.Equal(t, uint64(math.MaxUint64), w.Retained())
	for _, op := range []disk.Op{disk.OpWrite, disk.OpSync, disk.OpCreate, disk.OpRename, disk.OpSyncDir} {
		fs.Inject(func(o disk.Op, _ string) error {
			if o == op {
				return syscall.ENOSPC
			}
			return nil
		})
		w.endSegment()
		last := w.Last()
		for range 5 {
			w.Take(h.write())
			require.Error(t, w.Write(), op)
			require.Equal(t, [2]uint64{last, last}, [2]uint64{w.Retained(), w.Last()}, op)
		}
		fs.Inject(nil)
		require.NoError(t, w.Write())
		require.Equal(t, uint64(len(h.log)), w.Last())
	}
	for revision := int64(1); revision <= h.machine.View().Keys.Revision; revision++ {
		h.requireRevision(fs, revision)
	}
}

// A disk that is too full for the next base gets the room of the bases that are not needed any more.
func TestAddBase_DeletesOldOnesFirst(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	now := time.Unix(1_000_000, 0)
	o := h.options(fs)
	o.Now, o.Base = func() time.Time { return now }, h.snapshot
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	for range 3 {
		require.NoError(t, w.AddBase(nil))
		now = now.Add(o.Retention)
		w.Take(h.write())
		require.NoError(t, w.Write())
	}
	fs.Inject(func(op disk.Op, _ string) error {
		if op == disk.OpWrite {
			return syscall.ENOSPC
		}
		return nil
	})
	require.ErrorIs(t, w.AddBase(nil), syscall.ENOSPC)
	bases, _, err := list(fs, "archive")
	require.NoError(t, err)
	require.Len(t, bases, 1)
}

// The clock was ahead when the newest base was made. The next one is made a day after the restart.
func TestBaseDue_AfterAClockThatWasAhead(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	now := time.Unix(1_000_000, 0)
	o := h.options(fs)
	o.Now, o.Base = func() time.Time { return now }, h.snapshot
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	now = now.AddDate(10, 0, 0)
	require.NoError(t, w.AddBase(nil))
	w.Close()
	now = now.AddDate(-10, 0, 0)
	w = NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	require.False(t, w.BaseDue())
	now = now.Add(basePause + 1)
	require.True(t, w.BaseDue())
}

// A base has failed while the clock was ahead. The next one does not wait until that time comes.
func TestBaseDue_AfterAFailureWhileTheClockWasAhead(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	now := time.Unix(1_000_000, 0)
	o := h.options(fs)
	o.Now = func() time.Time { return now }
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	now = now.AddDate(10, 0, 0)
	require.Error(t, w.AddBase(nil))
	require.False(t, w.BaseDue())
	now = now.AddDate(-10, 0, 0)
	require.True(t, w.BaseDue())
}

// A base was made while the clock was behind. A restore of an earlier time does not begin with it.
func TestRestore_AfterAClockThatWasBehind(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	now := time.Unix(1_000_000, 0)
	o := h.options(fs)
	o.Now, o.Base = func() time.Time { return now }, h.snapshot
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	require.NoError(t, w.AddBase(nil))
	w.Take(h.put(nil))
	revision := h.machine.View().Keys.Revision
	now = now.Add(time.Hour)
	w.Take(h.put(nil))
	require.NoError(t, w.Write())
	now = time.Unix(0, 0)
	require.NoError(t, w.AddBase(nil))
	got, err := Restore(fs, "archive", Moment{Time: time.Unix(1_000_060, 0)}, "scratch", io.Discard)
	require.NoError(t, err)
	require.Equal(t, revision, got.Revision)
}

// While the disk of the archive fails, entries keep the time at which they were applied.
func TestRestore_FindsTheStateWhileTheDiskFailed(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	now := time.Unix(1_000_000, 0)
	o := h.options(fs)
	o.Now = func() time.Time { return now }
	o.Base = h.snapshot
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	require.NoError(t, w.AddBase(nil))
	now = now.Add(time.Minute)
	w.Take(h.put(nil))
	revision := h.machine.View().Keys.Revision
	fs.Inject(func(disk.Op, string) error { return syscall.EIO })
	require.Error(t, w.Write())
	fs.Inject(nil)
	now = now.Add(time.Hour)
	w.Take(h.put(nil))
	require.NoError(t, w.Write())
	got, err := Restore(fs, "archive", Moment{Time: now.Add(-time.Minute)}, "scratch", io.Discard)
	require.NoError(t, err)
	require.Equal(t, revision, got.Revision)
	require.Equal(t, time.Unix(1_000_060, 0), got.Time)
}

// The disk of the archive fails at 10:00, two puts follow at 10:30, and the member restarts at 12:00.
func TestRestore_ReportsUnknownTimes(t *testing.T) {
	for name, lost := range map[string]int{"the state has the puts": 0, "one put is applied again": 1, "both are applied again": 2} {
		t.Run(name, func(t *testing.T) {
			h, fs := newHistory(t), disk.New()
			at := func(hour, minute int) time.Time { return time.Unix(int64(3600*hour+60*minute), 0) }
			now := at(9, 0)
			o := h.options(fs)
			o.Now, o.Base = func() time.Time { return now }, h.snapshot
			w := NewWriter(o, h.log, 1)
			require.NoError(t, w.Write())
			require.NoError(t, w.AddBase(nil))
			now = at(10, 0)
			w.Take(h.put(nil)) // revision 2
			require.NoError(t, w.Write())
			fs.Inject(func(disk.Op, string) error { return syscall.EIO })
			now = at(10, 30)
			w.Take(h.put(nil))
			w.Take(h.put(nil))
			require.Error(t, w.Write())
			fs.Inject(nil)
			w.Close()

			now = at(12, 0)
			applied := len(h.log) - lost
			w = NewWriter(o, h.log, uint64(applied))
			require.NoError(t, w.Write())
			w.Take(h.log[applied:])
			for _, hour := range []int{13, 15} { // the restart writes the tail again, and leaves no entry late
				now = at(hour, 0)
				w.Take(h.put(nil))
				require.NoError(t, w.Write())
				w.Close()
				w = NewWriter(o, h.log, uint64(len(h.log)))
				require.NoError(t, w.Write())
			}
			w.Close()

			check := func(to Moment, revision int64, unknown *UnknownTimes) {
				t.Helper()
				got, err := Replay(fs, "archive", to, "scratch", func(_ *store.Store, v *machine.View) error {
					require.Equal(t, revision, v.Keys.Revision, to)
					return nil
				})
				require.NoError(t, err)
				require.Equal(t, revision, got.Revision, to)
				require.Equal(t, unknown, got.Unknown, to)
			}
			check(Moment{Time: at(9, 30)}, 1, nil)
			check(Moment{Time: at(11, 0)}, 2, &UnknownTimes{From: at(10, 0), To: at(12, 0), Revision: 4})
			check(Moment{Time: at(12, 0)}, 4, nil)
			check(Moment{Time: at(14, 0)}, 5, nil)
			check(Moment{Revision: 3}, 3, nil)
		})
	}
}

func TestRestore_FindsTheStateAtATime(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	now := time.Unix(1_000_000, 0)
	o := h.options(fs)
	o.Now = func() time.Time { return now }
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	o.Base = h.snapshot
	w.o = o
	require.NoError(t, w.AddBase(nil))
	revisions := []int64{h.machine.View().Keys.Revision}
	for minute := range 10 {
		now = time.Unix(1_000_000+60*int64(minute+1), 0)
		w.Take(h.write())
		w.Take(h.write())
		require.NoError(t, w.Write())
		revisions = append(revisions, h.machine.View().Keys.Revision)
	}
	for minute, revision := range revisions {
		got, err := Restore(fs, "archive", Moment{Time: time.Unix(1_000_030+60*int64(minute), 0)}, "scratch", io.Discard)
		require.NoError(t, err)
		require.Equal(t, revision, got.Revision)
	}
}

// A base has the changes up to the moment at which it was made. An earlier moment of the same second has fewer.
func TestRestore_FindsTheStateWithinASecond(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	now := time.Unix(1_000_000, 0)
	o := h.options(fs)
	o.Now = func() time.Time { return now }
	o.Base = h.snapshot
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	require.NoError(t, w.AddBase(nil))
	before := h.machine.View().Keys.Revision
	now = now.Add(10*time.Second + 500*time.Millisecond)
	for h.machine.View().Keys.Revision == before {
		w.Take(h.write())
	}
	require.NoError(t, w.Write())
	require.NoError(t, w.AddBase(nil))
	got, err := Restore(fs, "archive", Moment{Time: time.Unix(1_000_010, 0)}, "scratch", io.Discard)
	require.NoError(t, err)
	require.Equal(t, before, got.Revision)
}

// The directory in which a state is made again is as private as the data of a member.
func TestReplay_HidesItsFiles(t *testing.T) {
	h, dir := newHistory(t), t.TempDir()
	o := h.options(nil)
	o.FS, o.Dir = vfs.Default, filepath.Join(dir, "archive")
	o.Base = h.snapshot
	w := NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	require.NoError(t, w.AddBase(nil))
	w.Close()
	scratch := filepath.Join(dir, "scratch")
	_, err := Replay(vfs.Default, o.Dir, Moment{Revision: h.machine.View().Keys.Revision}, scratch, func(*store.Store, *machine.View) error {
		info, err := os.Stat(scratch)
		require.NoError(t, err)
		require.Zero(t, info.Mode().Perm()&0o077)
		return nil
	})
	require.NoError(t, err)
}

// The states after a base do not depend on the entries before it.
func TestRestore_IgnoresDamageBeforeTheBase(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	w := NewWriter(h.options(fs), h.log, 1)
	defer w.Close()
	w.Take(h.put([]byte("before the base")))
	require.NoError(t, w.Write())
	require.True(t, w.BaseDue())
	h.base(fs)
	w.Take(h.put([]byte("after the base")))
	require.NoError(t, w.Write())

	path := filepath.Join("archive", segmentName(1))
	content, err := fs.ReadFile(path)
	require.NoError(t, err)
	content[bytes.Index(content, []byte("before the base"))]++
	require.NoError(t, fs.WriteFile(path, content))
	h.requireRevision(fs, h.machine.View().Keys.Revision)
}

func TestRestore_DropsCompactedVersions(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	w := NewWriter(h.options(fs), h.log, uint64(len(h.log)))
	defer w.Close()
	require.NoError(t, w.Write())
	h.base(fs)
	for range 20 {
		w.Take(h.request(&etcdserverpb.InternalRaftRequest{Compaction: &etcdserverpb.CompactionRequest{Revision: h.machine.View().Keys.Revision}}))
		w.Take(h.put(make([]byte, 100_000)))
	}
	require.NoError(t, w.Write())
	last := h.machine.View().Keys.Revision
	var file bytes.Buffer
	_, err := Restore(fs, "archive", Moment{Revision: last}, "scratch", &file)
	require.NoError(t, err)
	require.Less(t, file.Len(), 500_000, "two versions are left")
	h.requireRevision(fs, last)
}

// After a start, the first Write may be late. The entries of the log do not shorten the time that it has.
func TestTake_DoesNotCountTheLogOfTheStart(t *testing.T) {
	data := make([]byte, maxWaiting*2/3)
	var log []*raftpb.Entry
	for i := range uint64(4) {
		log = append(log, &raftpb.Entry{Index: new(i + 1), Data: data})
	}
	w := NewWriter(Options{Now: time.Now}, log[:2], 1)
	w.Take(log[1:2])
	w.Take(log[2:3])
	require.Zero(t, w.Retained(), "no entry was dropped")
	w.Take(log[3:])
	require.EqualValues(t, 3, w.Retained())
}

// The next entry may come hours after a snapshot of the leader, and may be the mistake that a restore has to undo.
func TestArchive_MakesABaseAfterASnapshotWithoutFurtherEntries(t *testing.T) {
	h, fs := newHistory(t), disk.New()
	w := NewWriter(h.options(fs), h.log, uint64(len(h.log)))
	due := func() bool {
		require.NoError(t, w.Write())
		return w.BaseDue()
	}
	restart := func() {
		w.Close()
		w = NewWriter(h.options(fs), nil, uint64(len(h.log)))
	}
	require.True(t, due(), "the first base")
	h.base(fs)
	require.False(t, due())

	h.write()
	w.Installed(uint64(len(h.log)))
	require.True(t, due())
	require.False(t, due(), "one base is enough")
	restart()
	require.True(t, due(), "the member has ended before the base was made")
	h.base(fs)
	restart()
	require.False(t, due())

	for revision := h.machine.View().Keys.Revision; h.machine.View().Keys.Revision == revision; {
		w.Take(h.write())
	}
	require.False(t, due(), "the entries continue the base")
	restart()
	require.False(t, due())
	w.Close()
	newest := h.machine.View().Keys.Revision
	r, err := Replay(fs, "archive", Moment{Revision: newest}, "scratch", func(*store.Store, *machine.View) error { return nil })
	require.NoError(t, err)
	require.Equal(t, newest, r.Revision)
}
