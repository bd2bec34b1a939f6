package segment

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
)

// fileShare sets the gain of having one file fewer: the same as freeing 1/fileShare of a full segment. So small files are merged even if
// they have no garbage.
const fileShare = 64

// window has neighbouring segments that one segment can replace.
type window struct {
	first, count int
	live         int64 // the bytes that a replacement writes
	gain         int64 // the bytes that it saves
}

// patience is how many bytes of garbage a Rewrite must remove for each byte that it copies, as long as garbage takes no
// more space than the needed records. Most segments gain more garbage over time, so they are cheaper to rewrite later.
const patience = 4

// urgency replaces patience on a nearly full disk.
const urgency = 0.25

// sparsest returns the window of segments with the highest gain. A replacement must be worth its price,
// and write at most room bytes. ok is false if no window qualifies. If there is more garbage than needed data, sparsest
// halves the price, from patience down to 1, until it finds a window. If urgent is set, it goes down to
// urgency. With more segments than files, one file fewer is worth a full segment.
func sparsest(parts []part, files int, full, room int64, urgent bool) (best window, ok bool) {
	perFile := full / fileShare
	if len(parts) > files {
		perFile = full
	}
	live, garbage := usage(parts)
	lowest := float64(patience)
	if urgent {
		lowest = urgency
	} else if garbage > live {
		lowest = 1
	}
	for price := float64(patience); ; price /= 2 {
		if best, ok = sparsestFor(parts, full, room, perFile, price); ok || price <= lowest {
			return best, ok
		}
	}
}

// sparsestFor is sparsest with a price, in bytes of garbage, for each byte that is written again. perFile is the gain of
// having one file fewer.
func sparsestFor(parts []part, full, room, perFile int64, price float64) (best window, ok bool) {
	for i := range parts {
		w := window{first: i, gain: -perFile}
		for j := i; j < len(parts); j++ {
			p := &parts[j]
			if p.last.Main-parts[i].from > Span {
				break
			}
			live := p.needed()
			w.count++
			w.live += live
			w.gain += int64(float64(p.end-headerBytes-live)/price) + perFile
			// A single segment may be larger than a new one would be, because the log has shrunk.
			if w.live > room || w.live > full && w.count > 1 {
				break
			}
			if w.gain > 0 && w.gain >= w.live && w.gain-w.live > best.gain-best.live {
				best, ok = w, true
			}
		}
	}
	return best, ok
}

// usage returns the bytes of the needed records in parts, and those of the garbage.
func usage(parts []part) (live, garbage int64) {
	for i := range parts {
		l := parts[i].needed()
		live += l
		garbage += parts[i].end - headerBytes - l
	}
	return live, garbage
}

// needed returns the bytes of the records that are still needed.
func (p *part) needed() int64 { return min(max(p.live.Load(), 0), p.end-headerBytes) }

// Gap has the main revisions with From ≤ main < To. The zero Gap is empty.
type Gap struct{ From, To int64 }

// sides returns the segments that end before g, and those that begin after it.
func (g Gap) sides(parts []part) (before, after []part) {
	n := 0
	for n < len(parts) && parts[n].to != 0 && parts[n].to <= g.From {
		n++
	}
	m := n
	for m < len(parts) && parts[m].from < g.To {
		m++
	}
	return parts[:n], parts[m:]
}

// Rewrite replaces the neighbouring segments with the most garbage by one without garbage. It returns false if no
// replacement is worth it. The callback needed must call fn with the revision of each record with from ≤ main < to that
// is still needed, in ascending order. The callback rest, if set, is called regularly, and may block.
// No replacement covers a revision of gap, in which the log may lack needed records until Adopt has added them.
func (l *Log) Rewrite(gap Gap, needed func(from, to int64, fn func(Revision) error) error, rest func()) (bool, error) {
	if !l.counted.Load() {
		return false, nil
	}
	if err := l.sealSparse(); err != nil {
		return false, err
	}
	urgent := l.littleSpace()
	return l.rewrite(needed, rest, func(parts []part) (window, bool) {
		room := l.Room()
		if urgent && l.pinned() {
			room = 0
		}
		before, after := gap.sides(parts)
		if w, ok := sparsest(before, l.o.Files, l.full(parts), room, urgent); ok {
			return w, true
		}
		w, ok := sparsest(after, l.o.Files, l.full(parts), room, urgent)
		w.first += len(parts) - len(after)
		return w, ok
	})
}

// pinned reports whether a reader keeps replaced segments, or Options.Shared holds. A rewrite could then use up the free space.
func (l *Log) pinned() bool { return l.waste.inUse.Load() > 0 || l.shared() }

func (l *Log) shared() bool { return l.o.Shared != nil && l.o.Shared() }

func (l *Log) littleSpace() bool { return l.o.LittleSpace != nil && l.o.LittleSpace() }

// sealSparse seals the newest segment if most of it is garbage, and the disk is so full that this garbage matters. On a
// small disk, that segment may never be filled.
func (l *Log) sealSparse() error {
	w := &l.writing
	w.Lock()
	defer w.Unlock()
	if w.active == nil || w.err != nil {
		return nil
	}
	live, room := max(w.file.live.Load(), 0), l.Room()
	garbage, index := w.active.at-headerBytes-live, int64(entryBytes*len(w.active.entries)+footerBytes)
	if garbage <= live || garbage < room/4 || room < live+2*index {
		return nil
	}
	return l.sealNewest()
}

// Room returns how many bytes a Rewrite or an Adopt may write. An eighth of the free space is left to the engine and the raft log.
func (l *Log) Room() int64 {
	u, err := l.o.FS.GetDiskUsage(l.o.Dir)
	if err != nil || u.TotalBytes == 0 {
		return math.MaxInt64 // the file system does not report it
	}
	return int64(u.AvailBytes / 8 * 7)
}

// rewrite replaces the segments that pick has chosen among those that are sealed.
func (l *Log) rewrite(needed func(from, to int64, fn func(Revision) error) error, rest func(), pick func([]part) (window, bool)) (bool, error) {
	if rest != nil { // a deletion in steps may take minutes, so it must not hold the lock
		if err := l.clean(rest); err != nil {
			return false, err
		}
	}
	l.rewriting.Lock()
	defer l.rewriting.Unlock()
	if rest == nil { // under the lock, so that pick also gets the space of a rewrite that has just ended
		if err := l.clean(nil); err != nil {
			return false, err
		}
	}
	r, parts, err := l.sealed()
	if err != nil {
		return false, err
	}
	defer r.Close()
	w, ok := pick(parts)
	if !ok {
		return false, nil
	}
	parts = parts[w.first:][:w.count]
	from, to := parts[0].from, parts[len(parts)-1].to
	if last := &parts[len(parts)-1]; to == 0 { // the next segment begins with the next transaction
		to = max(last.last.Main, last.from) + 1
	}
	return true, l.replace(parts, from, func(add func(*Record) error) (int64, error) {
		read := 0
		return to, needed(from, to, func(rev Revision) error {
			one, err := r.Read(rev)
			if err != nil {
				return fmt.Errorf("segment: the record %v is needed: %w", rev, err)
			}
			if read += len(one.Value); read >= writeBytes && rest != nil {
				read = 0
				rest()
			}
			return add(&one)
		})
	})
}

// liveBytes returns the sum of the counts of needed bytes.
func liveBytes(parts []part) (n int64) {
	for i := range parts {
		n += parts[i].live.Load()
	}
	return n
}

// sealed returns a reader, and those of its segments that do not change any more. It waits for a running flush, which may fill the newest
// segment and begin another one.
func (l *Log) sealed() (*Reader, []part, error) {
	l.writing.Lock()
	defer l.writing.Unlock()
	if l.writing.err != nil {
		return nil, nil, l.writing.err
	}
	r := l.NewReader()
	parts := r.set.parts
	if n := len(parts); n > 0 && parts[n-1].file == l.writing.file {
		parts = parts[:n-1]
	}
	return r, parts, nil
}

// ErrNotReplaced is returned (wrapped) if a new segment could not be written. The old ones stay.
var ErrNotReplaced = errors.New("segment: no new segment could be written")

func notReplaced(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrNotReplaced, err)
}

// replace writes a segment that replaces the parts in old. fill adds the records, and returns the exclusive upper bound
// of their main revisions.
func (l *Log) replace(old []part, from int64, fill func(add func(*Record) error) (to int64, err error)) error {
	before := liveBytes(old)
	l.writing.Lock()
	l.writing.number++
	number := l.writing.number
	l.writing.Unlock()
	path := l.path(segmentName(number))
	unfinished := path + unfinishedSuffix
	w, err := create(l.o.FS, unfinished, from, 0)
	if err != nil {
		return notReplaced(err)
	}
	to, err := fill(func(r *Record) error { return notReplaced(w.add(r)) })
	if err != nil {
		return errors.Join(err, w.file.Close(), l.o.FS.Remove(unfinished))
	}
	if len(w.entries) == 0 {
		if err := errors.Join(w.file.Close(), l.o.FS.Remove(unfinished)); err != nil {
			return fmt.Errorf("segment: %w", err)
		}
		l.install(old, nil)
		return nil
	}
	if err := w.bound(to); err != nil {
		return errors.Join(notReplaced(err), w.file.Close(), l.o.FS.Remove(unfinished))
	}
	if err := w.seal(); err != nil {
		return errors.Join(notReplaced(err), l.o.FS.Remove(unfinished))
	}
	f, err := l.finish(unfinished, path, number, from)
	if err != nil {
		return fmt.Errorf("segment: %w", err)
	}
	written := w.at - headerBytes
	f.live.Store(written)
	l.install(old, &part{file: f, to: to, entries: w.entries, end: w.at, last: w.last})
	// From here on, Drop counts in the new segment. Records that were dropped meanwhile are garbage in it, unless fill has left them out.
	left := liveBytes(old)
	f.live.Add(-min(before-left, max(written-left, 0)))
	return nil
}

// install publishes the segments without the old ones and with the new one, which may be nil. As in Open, the new one also replaces
// segments that begin within it: they may remain from an Adopt before a crash. If such a segment begins earlier, install
// ends it where the new one begins. Otherwise its replacement would replace the new one, too.
func (l *Log) install(old []part, p *part) {
	l.writing.Lock()
	defer l.writing.Unlock()
	l.mu.RLock()
	parts := slices.Clone(l.mu.now.parts)
	l.mu.RUnlock()
	parts = slices.DeleteFunc(parts, func(q part) bool {
		if p != nil && q.from >= p.from && q.from < p.to || slices.ContainsFunc(old, func(o part) bool { return o.file == q.file }) {
			q.gone.Store(true)
			q.waste.inUse.Add(1)
			return true
		}
		return false
	})
	if p != nil {
		parts = append(parts, *p)
		slices.SortFunc(parts, func(a, b part) int { return cmp.Compare(a.from, b.from) })
	}
	for i := 1; i < len(parts); i++ {
		parts[i-1].to = min(parts[i-1].to, parts[i].from)
	}
	l.publish(parts, 0, 1)
}
