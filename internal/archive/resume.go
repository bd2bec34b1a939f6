package archive

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	iofs "io/fs"
	"math"
	"slices"
	"strings"
	"syscall"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
)

// own makes this process the owner of the folder, or confirms that it is.
func (w *Writer) own() error {
	if w.detached() {
		_ = w.owner.release() // it unlocks the former folder after an error, too
	}
	if held, err := w.owner.keep(); held || err != nil {
		return err
	}
	if w.next > 0 {
		w.o.Logger.Warn("the folder of the archive was replaced, or used by another process", zap.String("dir", w.o.Dir))
		w.endSegment()
		w.log = newChecksums(w.possibleEnds())
		w.applied, w.next, w.path = w.next-1, 0, ""
	}
	if w.foreign != "" {
		bases, segments, err := list(w.o.FS, w.o.Dir)
		if err != nil {
			return err
		}
		if lastFile(bases, segments) == w.foreign {
			return w.foreignError()
		}
		w.foreign = ""
	}
	if err := w.o.FS.MkdirAll(w.o.Dir, 0o700); err != nil {
		return err
	}
	return w.owner.take()
}

// detached reports whether a copy has replaced the folder. The copy has the same ownerFile. If a file of entries is open,
// its name then leads to another file, or to none; detached compares the sizes, once per beatPause.
func (w *Writer) detached() bool {
	if w.segment == nil {
		return w.lacksWritten()
	}
	if since := w.looked.Sub(w.compared); since >= 0 && since < beatPause {
		return false
	}
	w.compared = w.looked
	open, err := w.segment.Stat()
	if err != nil {
		return false // the next write reports it
	}
	named, err := w.o.FS.Stat(w.path)
	return errors.Is(err, iofs.ErrNotExist) || err == nil && named.Size() != open.Size()
}

// lacksWritten reports whether the folder lacks entries that were written to the last file. A failed write may have made
// that file longer. It may also have left a newer file, which lets prune delete the last one.
func (w *Writer) lacksWritten() bool {
	if w.path == "" {
		return false
	}
	named, err := w.o.FS.Stat(w.path)
	if !errors.Is(err, iofs.ErrNotExist) {
		return err == nil && named.Size() < int64(w.written)
	}
	_, segments, err := list(w.o.FS, w.o.Dir)
	return err == nil && (len(segments) == 0 || segments[len(segments)-1].name < w.o.FS.PathBase(w.path))
}

// possibleEnds returns the successive entries with which the archive may end: the newest one that was written, and the
// waiting ones after it. A write that has failed may still have reached the disk.
func (w *Writer) possibleEnds() (entries []*raftpb.Entry) {
	next := w.next
	if w.newest != nil {
		entries, next = append(entries, w.newest), w.newest.GetIndex()+1
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.mu.waiting {
		if r.entry.GetIndex() == next {
			entries, next = append(entries, r.entry), next+1
		}
	}
	return entries
}

func (w *Writer) foreignError() error {
	return fmt.Errorf("%s has the archive of another member with the same ID: move it away, or give this member another --archive-dir", w.o.Dir)
}

// resume finds the end of the archive and prepares to append to it. If the archive has another history, or
// predates the last repair, resume moves it aside and begins a new one. If the archive has another history
// and another process was seen using the folder, resume returns an error instead.
func (w *Writer) resume() error {
	if err := w.makeDir(); err != nil {
		return err
	}
	a, err := w.inspect()
	if err != nil {
		return err
	}
	history, err := LastRepair(w.o.FS, w.o.Dir)
	if err != nil {
		return err
	}
	ours := len(a.tail) == 0 || w.continues(a.tail[len(a.tail)-1].entry)
	switch {
	case !ours && w.owner.isContested():
		w.foreign = a.last
		return errors.Join(w.foreignError(), w.owner.release())
	case !ours, history != w.o.History && a.last != "":
		if err := w.moveAside(); err != nil {
			return err
		}
		a, history = &inspected{}, ""
	}
	if history != w.o.History { // the folder has no bases or segments yet
		if err := noteRepair(w.o.FS, w.o.Dir, w.o.History); err != nil {
			return err
		}
	}
	var next uint64
	switch {
	case len(a.tail) > 0:
		if err := w.rewrite(a); err != nil {
			return err
		}
		w.newest, w.newestAt = a.tail[len(a.tail)-1].entry, a.tail[len(a.tail)-1].at
		next = w.newest.GetIndex() + 1
	case len(a.bases) > 0:
		next = a.bases[len(a.bases)-1].index + 1
	default: // an empty archive begins with the oldest entry that waits, or else with a base
		w.mu.Lock()
		next = cmp.Or(oldest(w.mu.waiting), w.applied+1)
		w.mu.Unlock()
	}
	if n := len(a.bases); n > 0 {
		if w.baseMade = a.bases[n-1].made; w.baseMade.After(w.o.Now()) { // the clock was ahead
			w.baseMade = w.o.Now()
		}
		w.covered = a.bases[n-1].index
		w.wantBase.Store(a.gap > w.covered+1)
	} else {
		w.wantBase.Store(true)
	}
	w.next, w.log, w.since = next, checksums{}, a.since
	w.last.Store(next - 1)
	w.o.Logger.Info("continuing the archive", zap.String("dir", w.o.Dir), zap.Uint64("next-index", next), zap.Int("bases", len(a.bases)))
	return nil
}

// rewrite writes the tail into a new file, with its times and settings. A tail before damage was durable, and is not
// written: the new file could replace the damaged one, which has later records.
func (w *Writer) rewrite(a *inspected) error {
	if a.damaged {
		return nil
	}
	err := w.beginSegment(a.header, a.tail)
	if a.Settings != w.o.Settings || a.tail[len(a.tail)-1].entry.GetIndex() < w.lateTo {
		w.endSegment() // the next entries need another header
	}
	return err
}

// inspected describes the archive that an earlier run of the member has left.
type inspected struct {
	last  string // the result of lastFile
	bases []base
	// tail has the records that were written last. They are written again: if the earlier process ended after a
	// failed sync, they may be in the page cache only.
	tail   []record
	header        // for a file that begins with tail
	gap    uint64 // the first entry after the newest gap
	since  int64  // about the bytes of the entries after the newest base
	// damaged means that more bytes follow tail, in its file or a later one, than a write of several records has. So tail
	// was not in the last write.
	damaged bool
}

// removeIncomplete deletes the files that an earlier owner of the folder has not completed.
func (w *Writer) removeIncomplete() error {
	names, err := w.o.FS.List(w.o.Dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasSuffix(name, partSuffix) {
			if err := w.o.FS.Remove(w.o.FS.PathJoin(w.o.Dir, name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// inspect reads the end of the archive, and deletes files that are not complete. It skips a file with a damaged first
// line, and renames that file if no intact record follows it.
func (w *Writer) inspect() (*inspected, error) {
	if err := w.removeIncomplete(); err != nil {
		return nil, err
	}
	bases, segments, err := list(w.o.FS, w.o.Dir)
	if err != nil {
		return nil, err
	}
	a := &inspected{last: lastFile(bases, segments), bases: bases}
	for i, s := range slices.Backward(segments) {
		old := len(bases) > 0 && s.first <= bases[len(bases)-1].index
		if old && a.tail != nil {
			break // a gap before the newest base does not count, and there may be thousands of files
		}
		path := w.o.FS.PathJoin(w.o.Dir, s.name)
		r, err := openSegment(w.o.FS, path)
		if errors.Is(err, errDamagedHeader) {
			w.o.Logger.Warn("skipping a damaged file of the archive", zap.String("path", path), zap.Error(err))
			if a.tail != nil { // the file stays, so that each start finds the gap until a base covers it
				a.gap = max(a.gap, segments[i+1].first)
			} else if err := w.o.FS.Rename(path, path+damagedSuffix); err != nil { // new files may overlap it
				return nil, err
			}
			continue
		}
		if err != nil {
			return nil, err
		}
		if !old {
			a.since += int64(r.left)
		}
		if r.AfterGap {
			a.gap = max(a.gap, s.first)
		}
		if a.tail == nil {
			a.tail, err = r.tail()
			if a.header = r.header; oldest(a.tail) != s.first {
				a.header = header{Settings: r.Settings, LateTo: r.LateTo} // the other fields describe the first entry
			}
			if err == nil && r.unread > batchBytes {
				a.damaged = true
				w.o.Logger.Warn("the end of a file of the archive is damaged or incomplete", zap.String("path", r.path), zap.Int64("unreadable-bytes", r.unread))
			}
		}
		if err = errors.Join(err, r.close()); err != nil {
			return nil, fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return a, nil
}

// continues reports whether the last entry of the archive is in the history of this member. That is not the
// case if, for example, the member was restored from a backup and got the same ID again.
func (w *Writer) continues(last *raftpb.Entry) bool {
	index, first, n := last.GetIndex(), w.log.first, uint64(len(w.log.sums))
	switch {
	case index >= first && index < first+n:
		return w.log.sums[index-first] == sum(last)
	case w.owner.isContested(): // another member may have written it
		return false
	case n == 0: // the log is empty after a snapshot; a member restored from a backup is behind the archive
		return index <= w.applied
	}
	return index < first
}

// checksums has the checksums of successive entries.
type checksums struct {
	first uint64
	sums  []uint64
}

func newChecksums(entries []*raftpb.Entry) (c checksums) {
	for i, e := range entries {
		if i == 0 {
			c.first = e.GetIndex()
		}
		c.sums = append(c.sums, sum(e))
	}
	return c
}

func sum(e *raftpb.Entry) uint64 {
	return uint64(crc32.Update(uint32(e.GetType()), castagnoli, e.GetData()))<<32 | e.GetTerm()&math.MaxUint32
}

// moveAside renames the folder, which has another history.
func (w *Writer) moveAside() error {
	for n := 1; ; n++ {
		aside := fmt.Sprintf("%s-%d", w.o.Dir, n)
		if _, err := w.o.FS.Stat(aside); err == nil {
			continue
		} else if !errors.Is(err, iofs.ErrNotExist) {
			return err
		}
		if err := w.owner.release(); err != nil { // some systems cannot rename a folder that has a locked file
			return err
		}
		if err := w.o.FS.Rename(w.o.Dir, aside); err != nil {
			return err
		}
		w.o.Logger.Warn("the archive has another history, or the state in it was corrupt: it was renamed, and a new one begins", zap.String("dir", w.o.Dir), zap.String("to", aside))
		if err := w.makeDir(); err != nil {
			return err
		}
		return w.owner.take()
	}
}

// makeDir creates the folder, and syncs its parent directories.
func (w *Writer) makeDir() error {
	if err := w.o.FS.MkdirAll(w.o.Dir, 0o700); err != nil {
		return err
	}
	for dir := w.o.Dir; dir != w.o.FS.PathDir(dir); {
		dir = w.o.FS.PathDir(dir)
		// A read-only file system may refuse a sync as invalid.
		if err := syncDir(w.o.FS, dir); errors.Is(err, iofs.ErrPermission) || errors.Is(err, syscall.EINVAL) {
			return nil // this process did not create dir, so it need not sync it
		} else if err != nil {
			return err
		}
	}
	return nil
}
