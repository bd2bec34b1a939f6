package space

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"
)

// Options has the watched directories.
type Options struct {
	FS vfs.FS
	// Data is the data directory. Log is the directory of the raft log, on the same file system or another one.
	Data, Log string
	// Reserve is the path of the reserve, on the file system of Data.
	Reserve string
	Logger  *zap.Logger // may be nil
}

// amplification is how many times an admitted byte may be written: to the log, to a table, and again by a compaction.
const amplification = 3

// retryLooks is the pause after a failure to write or delete the reserve, in calls of Look. During
// the pause the reserve is not written, and further failures are not logged.
const retryLooks = 240

// Watch reports whether there is disk space for writes. Its owner calls Look, CheckReserve, KeepReserve and
// RoomToRewrite; any goroutine may call the other methods.
type Watch struct {
	o       Options
	logger  *zap.Logger
	reserve reserve
	data    room  // the result of the last Look for the data directory
	retryAt int64 // the Look before which the reserve is not written again
	looks   int64
	told    bool // low disk space was logged
	blind   bool // a failed measurement was logged

	low       atomic.Bool
	stored    atomic.Int64           // the size of the store at the last Look
	allowance atomic.Int64           // bytes that may be written until the next Look
	forFiles  atomic.Int64           // further bytes for which only the data directory has room
	trouble   atomic.Pointer[string] // the result of Trouble
}

// New returns a Watch that admits everything until the first Look.
func New(o Options) *Watch {
	w := &Watch{o: o, logger: o.Logger, reserve: reserve{fs: o.FS, path: o.Reserve}}
	if w.logger == nil {
		w.logger = zap.NewNop()
	}
	w.allowance.Store(math.MaxInt64)
	if err := w.reserve.find(); err != nil {
		w.logger.Warn("failed to read the reserve", zap.String("path", w.reserve.path), zap.Error(err))
	}
	return w
}

// Admit reports whether a client may write this many more bytes. It never blocks, and costs two
// atomic operations.
func (w *Watch) Admit(bytes int64) bool {
	if w.low.Load() {
		return false
	}
	if w.allowance.Add(-amplification*bytes) >= 0 {
		return true
	}
	w.low.Store(true) // until the next Look has measured the effect of the admitted writes
	return false
}

// AdmitFiles reports whether files of this size may be written beside the store. If so, the size
// counts as used until the next Look. If AdmitFiles returns false, ordinary writes are still
// accepted.
func (w *Watch) AdmitFiles(bytes int64) bool {
	for {
		left, further := w.allowance.Load(), w.forFiles.Load()
		shared := max(bytes-further, 0)
		if w.low.Load() || left < shared {
			return false
		}
		if w.allowance.CompareAndSwap(left, left-shared) {
			w.forFiles.Add(shared - bytes)
			return true
		}
	}
}

// AdmitDefragment is AdmitFiles for a step of a defragmentation. Before it refuses, it measures again, because earlier steps have
// freed space since the last Look. While writes are refused, the step may use the space between Plan.Low and Plan.Critical.
// Otherwise it may not, because writes would then be refused until Plan.Fine is reached.
func (w *Watch) AdmitDefragment(bytes int64) bool {
	if w.AdmitFiles(bytes) {
		return true
	}
	r, ok := w.dataRoom()
	if w.Low() {
		return ok && min(r.free, r.plan.Low)-bytes >= r.plan.Critical
	}
	return ok && r.free-bytes >= r.plan.Low
}

// AdmitSnapshot is AdmitFiles for a snapshot that replaces the store. If it is smaller than the store, it frees space,
// and may use all space above Plan.Critical.
func (w *Watch) AdmitSnapshot(bytes int64) bool {
	if w.AdmitFiles(bytes) {
		return true
	}
	r, ok := w.dataRoom()
	return ok && bytes < w.stored.Load() && r.free-bytes >= r.plan.Critical
}

// dataRoom measures the free space of the data directory. Unlike measure, it may be called on any goroutine.
func (w *Watch) dataRoom() (r room, ok bool) {
	u, err := Usage(w.o.FS, w.o.Data)
	return newRoom(w.o.Data, u, w.stored.Load()), err == nil
}

// Low reports whether writes are refused now.
func (w *Watch) Low() bool { return w.low.Load() }

// RoomToRewrite reports whether the last Look has found space for a complete copy of the store,
// in addition to the memtables. It is always false for a store larger than mostCompaction. Only
// the owner may call it.
func (w *Watch) RoomToRewrite(stored int64) bool {
	return stored <= mostCompaction && w.data.free >= stored+w.data.plan.Critical
}

// Trouble returns a message for operators, or "" if there is enough space.
func (w *Watch) Trouble() string {
	if t := w.trouble.Load(); t != nil {
		return *t
	}
	return ""
}

// Describe returns Trouble, or else the free space of the data directory. It may wait for the disk.
func (w *Watch) Describe() string {
	if trouble := w.Trouble(); trouble != "" {
		return trouble
	}
	r, ok := w.dataRoom()
	if !ok {
		return "the free space of " + r.path + " is unknown"
	}
	return fmt.Sprintf("%d bytes are free for %s, and %d must stay free for writes", r.free, r.path, r.plan.Low)
}

// room is the result of Look for one directory.
type room struct {
	path string
	free int64
	plan Plan
}

func newRoom(path string, u vfs.DiskUsage, stored int64) room {
	total := min(u.TotalBytes, math.MaxInt64/4)
	return room{path: path, free: int64(min(u.AvailBytes, total)), plan: PlanFor(int64(total), stored)}
}

// margin returns the free bytes above Fine.
func (r *room) margin() int64 { return r.free - r.plan.Fine }

// Look measures the free space, decides whether writes are accepted until the next Look, and
// deletes the reserve if very little space is left. stored is the size of the store's files, 0
// before it is open.
func (w *Watch) Look(stored int64) {
	w.looks++
	w.stored.Store(stored)
	data, okData := w.measure(w.o.Data, stored)
	if okData {
		data.free += w.giveUp(data)
	}
	log, okLog := w.measure(w.o.Log, 0)
	var rooms []room
	if okData {
		rooms = append(rooms, data)
	}
	if okLog {
		rooms = append(rooms, log)
	}
	w.decide(rooms)
	further := int64(0)
	if okData && okLog { // the log may have a smaller disk of its own
		further = max(data.free-data.plan.Low-(log.free-log.plan.Low), 0)
	}
	w.forFiles.Store(further)
	w.data = data
}

// measure reads the free space of the file system of path, which need not exist yet.
func (w *Watch) measure(path string, stored int64) (room, bool) {
	u, err := Usage(w.o.FS, path)
	if err == nil && u.TotalBytes == 0 {
		err = errors.New("the file system does not report its size")
	}
	if err != nil {
		if !w.blind {
			w.logger.Warn("failed to measure free disk space", zap.String("path", path), zap.Error(err))
			w.blind = true
		}
		return room{}, false
	}
	return newRoom(path, u, stored), true
}

// Usage returns the usage of the file system of path, which need not exist yet.
func Usage(disk vfs.FS, path string) (vfs.DiskUsage, error) {
	for {
		u, err := disk.GetDiskUsage(path)
		above := disk.PathDir(path)
		if !errors.Is(err, fs.ErrNotExist) || above == path {
			return u, err
		}
		path = above
	}
}

// decide sets whether writes are accepted. They are refused once a directory has less than Plan.Low
// bytes free, and accepted again once all directories have at least Plan.Fine. Directories that
// could not be measured are ignored.
func (w *Watch) decide(rooms []room) {
	low := w.low.Load()
	burst := low && !w.told
	var short *room
	allowance := int64(math.MaxInt64)
	for i := range rooms {
		r := &rooms[i]
		need := r.plan.Low
		if low {
			need = r.plan.Fine
		}
		if r.free < need && (short == nil || r.margin() < short.margin()) {
			short = r
		}
		allowance = min(allowance, r.free-r.plan.Low)
	}
	switch {
	case short != nil:
		s := fmt.Sprintf("disk space low: %d bytes are free for %s; puts are refused below %d and accepted again at %d",
			short.free, short.path, short.plan.Low, short.plan.Fine)
		w.trouble.Store(&s)
		w.low.Store(true)
		if !w.told {
			w.logger.Warn("disk space is low: puts are refused until space is given back", short.fields()...)
		}
		w.told = true
		return
	case w.told:
		w.logger.Info("disk space is back: puts are accepted again", fieldsOf(rooms)...)
	case burst:
		w.logger.Warn("writes rejected briefly: write rate exceeded the last free-space measurement", fieldsOf(rooms)...)
	}
	w.told = false
	w.trouble.Store(nil)
	w.allowance.Store(allowance)
	w.low.Store(false)
}

func (r *room) fields() []zap.Field {
	return []zap.Field{zap.String("path", r.path), zap.Int64("free-bytes", r.free),
		zap.Int64("refused-below-bytes", r.plan.Low), zap.Int64("taken-again-at-bytes", r.plan.Fine)}
}

// fieldsOf returns the log fields of the directory with the least space.
func fieldsOf(rooms []room) []zap.Field {
	var least *room
	for i := range rooms {
		if least == nil || rooms[i].margin() < least.margin() {
			least = &rooms[i]
		}
	}
	if least == nil {
		return nil
	}
	return least.fields()
}

// CheckReserve measures the free space, and deletes the reserve if very little is left. Unlike Look, it never ends the refusal of writes.
func (w *Watch) CheckReserve() {
	if data, ok := w.measure(w.o.Data, w.stored.Load()); ok {
		w.giveUp(data)
	}
}

// giveUp deletes the reserve if very little space is left, and returns the freed bytes.
func (w *Watch) giveUp(data room) int64 {
	if w.reserve.size == 0 || data.free >= data.plan.Critical {
		return 0
	}
	w.low.Store(true) // first, so that no put is admitted to the freed space
	size := w.reserve.size
	if err := w.reserve.giveUp(); err != nil {
		w.failed("failed to delete the reserve", err)
		return 0
	}
	w.logger.Warn("disk space is very low: deleted the reserve", append(data.fields(), zap.Int64("reserve-bytes", size))...)
	return size
}

// KeepReserve writes a step of the reserve if part of it is missing and the last Look has found
// space for the rest. It waits for the disk. Only the owner may call it.
func (w *Watch) KeepReserve() {
	plan := w.data.plan
	missing := plan.Reserve - w.reserve.size
	if missing <= 0 || w.data.free < plan.Fine+missing || w.looks < w.retryAt {
		return
	}
	if err := w.reserve.grow(plan.Reserve); err != nil {
		w.failed("failed to write the reserve", err)
	}
}

func (w *Watch) failed(what string, err error) {
	if w.looks < w.retryAt {
		return
	}
	w.retryAt = w.looks + retryLooks
	w.logger.Warn(what, zap.String("path", w.reserve.path), zap.Error(err))
}
