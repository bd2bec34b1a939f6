package space

import (
	"errors"
	"io/fs"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
)

// disk is a file system in memory. The test sets its size, and the space that other files use.
type disk struct {
	vfs.FS
	t           *testing.T
	total, used map[string]int64 // by directory
	err         error
	removing    func() // is called before a file is removed; may be nil
}

func (d *disk) Remove(path string) error {
	if d.removing != nil {
		d.removing()
	}
	return d.FS.Remove(path)
}

func (d *disk) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	if d.err != nil {
		return vfs.DiskUsage{}, d.err
	}
	total, ok := d.total[path]
	if !ok {
		return vfs.DiskUsage{}, fs.ErrNotExist
	}
	used := d.used[path]
	if names, err := d.List(path); err == nil {
		for _, name := range names {
			info, err := d.Stat(d.PathJoin(path, name))
			require.NoError(d.t, err)
			used += info.Size()
		}
	}
	return vfs.DiskUsage{TotalBytes: uint64(total), AvailBytes: uint64(max(total-used, 0)), UsedBytes: uint64(used)}, nil
}

// size is the size of the disks.
const size = 256 * mib

// stored is the size of the store.
const stored = 16 * mib

// world returns a Watch of two disks.
func world(t *testing.T) (*disk, *Watch, *observer.ObservedLogs) {
	t.Helper()
	d := &disk{FS: vfs.NewMem(), t: t, total: map[string]int64{"/data": size, "/log": size}, used: map[string]int64{}}
	require.NoError(t, d.MkdirAll("/data", 0o700))
	core, said := observer.New(zapcore.InfoLevel)
	return d, watch(d, zap.New(core)), said
}

func watch(d *disk, logger *zap.Logger) *Watch {
	return New(Options{FS: d, Data: "/data", Log: "/log/wal", Reserve: reservePath, Logger: logger})
}

// leave makes other files use all but free bytes of a disk. The files of the Watch are not
// counted.
func (d *disk) leave(path string, free int64) { d.used[path] = d.total[path] - free }

const reservePath = "/data/reserve"

func (d *disk) reserved() int64 {
	info, err := d.Stat(reservePath)
	if errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	require.NoError(d.t, err)
	return info.Size()
}

func looks(w *Watch, n int) {
	for range n {
		w.Look(stored)
		w.KeepReserve()
	}
}

func TestPlan_LeavesRoomOnDisksOfAllSizes(t *testing.T) {
	for _, total := range []int64{64 * mib, 200 * mib, 1 << 30, 4 << 30, 10 << 30, 1 << 50} {
		p := PlanFor(total, 0)
		require.Less(t, p.Critical, p.Low, total)
		require.Less(t, p.Low, p.Fine, total)
		require.GreaterOrEqual(t, p.Low, memTables*p.MemTable+p.Segment, "the tables in memory and a segment must fit on a disk of %d bytes", total)
		require.LessOrEqual(t, memTables*p.MemTable, p.Critical, total)
		// A member that is alone on the disk, with two segments and the reserve, accepts writes
		// while its store uses a quarter of the disk.
		stored := total / 4
		p = PlanFor(total, stored)
		require.Greater(t, total-stored-p.Reserve-2*p.Segment, p.Fine, total)
		require.GreaterOrEqual(t, p.Low, min(stored, mostCompaction)+p.Critical+p.Segment, total)
	}
	require.Equal(t, Plan{MemTable: 16 * mib, Segment: 64 * mib, Critical: 64 * mib, Low: 128 * mib, Fine: 192 * mib, Reserve: 32 * mib}, PlanFor(1<<30, 0))
	require.Equal(t, PlanFor(1<<30, 0), PlanFor(1<<60, 0))
	require.EqualValues(t, 768*mib, PlanFor(1<<60, 1<<50).Low)
}

func TestWatch_RefusesWritesBeforeItDeletesTheReserve(t *testing.T) {
	d, w, _ := world(t)
	looks(w, 20)
	d.removing = func() { require.False(t, w.Admit(1)) }
	d.leave("/data", d.reserved())
	require.True(t, w.Admit(1))
	w.Look(stored)
	require.Zero(t, d.reserved())
}

func TestCheckReserve_DeletesItAndAdmitsNothing(t *testing.T) {
	d, w, _ := world(t)
	looks(w, 20)
	w.CheckReserve()
	require.NotZero(t, d.reserved())
	d.leave("/data", d.reserved())
	w.CheckReserve()
	require.Zero(t, d.reserved())
	d.leave("/data", size)
	w.CheckReserve()
	require.False(t, w.Admit(1))
}

func TestWatch_RefusesWritesBetweenLowAndFine(t *testing.T) {
	d, w, said := world(t)
	p := PlanFor(size, stored)
	require.True(t, w.Admit(1), "before the first measurement")
	looks(w, 20)
	require.True(t, w.Admit(1))
	require.Empty(t, w.Trouble())
	require.Equal(t, p.Reserve, d.reserved())

	d.leave("/data", p.Low+p.Reserve-1)
	looks(w, 3)
	require.False(t, w.Admit(1))
	require.Equal(t, "disk space low: 50331647 bytes are free for /data; puts are refused below 50331648 and accepted again at 67108864", w.Trouble())
	require.Equal(t, 1, said.Len(), "said once")
	require.Equal(t, zapcore.WarnLevel, said.All()[0].Level)
	require.Equal(t, map[string]any{"path": "/data", "free-bytes": p.Low - 1, "refused-below-bytes": p.Low, "taken-again-at-bytes": p.Fine}, said.All()[0].ContextMap())

	d.leave("/data", p.Fine+p.Reserve-1)
	looks(w, 1)
	require.False(t, w.Admit(1), "there is still too little space")
	d.leave("/data", p.Fine+p.Reserve)
	looks(w, 1)
	require.True(t, w.Admit(1))
	require.Empty(t, w.Trouble())
	require.Equal(t, 2, said.Len())
	require.Equal(t, "disk space is back: puts are accepted again", said.All()[1].Message)
}

// The log may be on a disk of its own, in a directory that does not exist yet.
func TestWatch_MeasuresTheDiskOfTheLog(t *testing.T) {
	d, w, _ := world(t)
	d.leave("/log", 1)
	looks(w, 1)
	require.False(t, w.Admit(1))
	require.Contains(t, w.Trouble(), "1 bytes are free for /log/wal")
	d.leave("/data", 0)
	d.leave("/log", size/2)
	looks(w, 1)
	require.False(t, w.Admit(1))
	require.Contains(t, w.Trouble(), "bytes are free for /data;")
	d.leave("/data", size/2)
	looks(w, 1)
	require.True(t, w.Admit(1))
}

func TestReserve_IsReleasedWhenSpaceIsLow(t *testing.T) {
	d, w, said := world(t)
	p := PlanFor(size, stored)
	w.Look(stored)
	require.Zero(t, d.reserved(), "a measurement writes nothing")
	looks(w, 1)
	require.EqualValues(t, reserveStep, d.reserved(), "the reserve grows in steps")
	looks(w, 10)
	require.Equal(t, p.Reserve, d.reserved())
	f, err := d.Open(reservePath)
	require.NoError(t, err)
	b := make([]byte, p.Reserve)
	_, err = f.ReadAt(b, 0)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	seen := map[[8]byte]bool{}
	for i := 0; i < 256<<10; i += 8 {
		seen[[8]byte(b[i:])] = true
	}
	require.Greater(t, len(seen), 32<<10-2, "the reserve cannot be compressed")

	// An earlier process has left the file.
	w = watch(d, w.logger)
	d.leave("/data", p.Critical+p.Reserve)
	looks(w, 2)
	require.Equal(t, p.Reserve, d.reserved(), "low space does not release the reserve")
	require.False(t, w.Admit(1))
	d.leave("/data", p.Critical+p.Reserve-1)
	looks(w, 1)
	require.Zero(t, d.reserved())
	require.False(t, w.Admit(1), "the released space is not for puts")
	require.Equal(t, "disk space is very low: deleted the reserve", said.All()[said.Len()-1].Message)

	d.leave("/data", p.Fine+p.Reserve-1)
	looks(w, 3)
	require.True(t, w.Admit(1))
	require.Zero(t, d.reserved(), "there is no room for the whole reserve")
	d.leave("/data", p.Fine+p.Reserve)
	looks(w, 10)
	require.Equal(t, p.Reserve, d.reserved())
	require.True(t, w.Admit(1), "the reserve does not make space low")
}

// Writes between two measurements are counted, so that a burst is refused before the next one.
func TestWatch_RefusesABurst(t *testing.T) {
	d, w, said := world(t)
	p := PlanFor(size, stored)
	looks(w, 20)
	d.leave("/data", p.Fine+p.Reserve)
	looks(w, 1)
	var let int64
	for w.Admit(mib) {
		let += mib
	}
	require.Equal(t, (p.Fine-p.Low)/amplification/mib*mib, let)
	require.False(t, w.Admit(1))
	looks(w, 1)
	require.True(t, w.Admit(1), "the writes did not use the space")
	require.Equal(t, 1, said.Len())
	require.Contains(t, said.All()[0].Message, "writes rejected briefly")

	for w.Admit(mib) {
	}
	d.leave("/data", p.Fine+p.Reserve-1)
	looks(w, 1)
	require.False(t, w.Admit(1), "the space is low now")
	require.Contains(t, said.All()[1].Message, "disk space is low")
}

func TestWatch_DiskWithoutMeasurement(t *testing.T) {
	d, w, said := world(t)
	looks(w, 2)
	d.err = errors.New("statfs: out of order")
	looks(w, 5)
	require.True(t, w.Admit(1<<40))
	require.Equal(t, 1, said.Len(), "said once")
	d.err = nil
	d.total["/log"], d.total["/data"] = 0, 0
	looks(w, 5)
	require.True(t, w.Admit(1<<40))
	require.Equal(t, 1, said.Len())
}

func TestReserve_CannotBeWritten(t *testing.T) {
	d, _, _ := world(t)
	require.NoError(t, d.MkdirAll(reservePath, 0o700))
	core, said := observer.New(zapcore.InfoLevel)
	w := watch(d, zap.New(core))
	looks(w, 20)
	require.True(t, w.Admit(1))
	require.Equal(t, 2, said.Len(), "one line for the unusable file, and one for the failed write")
	looks(w, retryLooks)
	require.Equal(t, 3, said.Len())
}

// Files that are too large for the disk are refused. Other writes are not.
func TestFits_RefusesOnlyLargeFiles(t *testing.T) {
	d, w, said := world(t)
	d.leave("/data", 200*mib)
	looks(w, 1)
	require.False(t, w.AdmitFiles(200*mib))
	require.True(t, w.Admit(1))
	require.False(t, w.Low())
	require.True(t, w.AdmitFiles(100*mib), "files are written only once")
	require.False(t, w.AdmitFiles(100*mib), "the first files are counted")
	looks(w, 1)
	require.True(t, w.AdmitFiles(100*mib))
	require.Empty(t, said.FilterMessageSnippet("refused").All())
	d.leave("/data", 1*mib)
	looks(w, 1)
	require.False(t, w.AdmitFiles(1))
}

func TestFits_IgnoresASmallDiskOfTheLog(t *testing.T) {
	d, w, _ := world(t)
	d.total["/data"] = 100 * size
	looks(w, 1)
	require.True(t, w.AdmitFiles(60*size))
	require.False(t, w.AdmitFiles(60*size), "the first files are counted")
	require.True(t, w.Admit(1))
	require.False(t, w.Admit(size), "the log has no room for that")
}

func TestHeadroom_IsForFilesThatFreeSpace(t *testing.T) {
	const stored = 100 * mib
	plan := PlanFor(size, stored)
	d, w, _ := world(t)
	d.leave("/data", plan.Low+mib)
	w.Look(stored)
	require.False(t, w.AdmitDefragment(64*mib), "puts would be refused afterwards")
	require.True(t, w.AdmitSnapshot(stored-1))
	require.False(t, w.AdmitSnapshot(stored), "it frees nothing")

	d.leave("/data", plan.Critical+64*mib)
	w.Look(stored)
	require.False(t, w.AdmitFiles(1))
	for _, admit := range []func(int64) bool{w.AdmitDefragment, w.AdmitSnapshot} {
		require.True(t, admit(64*mib))
		require.False(t, admit(65*mib))
	}
}

// The follower cannot shrink its store in another way, because it cannot apply the compaction.
func TestAdmitSnapshot_UsesAllSpaceAboveCritical(t *testing.T) {
	const total, stored, free = 8192 * mib, 2048 * mib, 1536 * mib
	d, w, _ := world(t)
	d.total["/data"], d.used["/data"] = total, total-free
	w.Look(stored)
	fits := free - PlanFor(total, stored).Critical
	require.True(t, w.AdmitSnapshot(fits))
	require.False(t, w.AdmitSnapshot(fits+1))
}

func TestAdmitDefragment_UsesTheSpaceThatEarlierStepsHaveFreed(t *testing.T) {
	plan := PlanFor(size, stored)
	d, w, _ := world(t)
	d.leave("/data", plan.Low+16*mib)
	w.Look(stored)
	require.True(t, w.AdmitDefragment(12*mib))
	d.leave("/data", plan.Low+20*mib) // the step has replaced a segment of 16 MiB
	require.True(t, w.AdmitDefragment(20*mib))
	require.False(t, w.AdmitDefragment(21*mib))
}

func TestDescribe_NamesTheDirectoryBeforeSpaceIsLow(t *testing.T) {
	_, w, _ := world(t)
	w.Look(stored)
	require.Empty(t, w.Trouble())
	require.Regexp(t, `^\d+ bytes are free for /data, and \d+ must stay free`, w.Describe())
}
