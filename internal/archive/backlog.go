package archive

import (
	"slices"
	"time"

	"go.uber.org/zap"
)

const (
	// stallTime is the age of the oldest entry from which Shed may drop a backlog. A shorter failure leaves no gap.
	// Nor does the wait for the silence of an owner that has crashed.
	stallTime = 2 * silence
	// maxBacklog limits the bytes of a stalled backlog. It is needed beside maxWaiting, which counts anew after each start.
	maxBacklog = 2 * maxWaiting
	// leastShed is the size of a backlog that is worth a gap while the member's disk has little space.
	leastShed = 4 << 20
)

// backlog describes the entries that were neither archived nor dropped, including those that are being written.
// The member's log keeps them.
type backlog struct {
	oldest uint64    // the index of the first entry; 0 if there is none
	since  time.Time // when that entry was queued
	bytes  int
}

func backlogOf(records []record) (b backlog) {
	for _, r := range records {
		b.add(r)
	}
	return b
}

func (b *backlog) add(r record) {
	if b.oldest == 0 {
		b.oldest, b.since = r.entry.GetIndex(), r.at
	}
	b.bytes += entryBytes + len(r.entry.GetData())
}

// Shed drops a stalled backlog that is too large, so that the member's log can delete its entries. littleSpace means that
// the member refuses puts for lack of disk space, and lowers the limit. The archive then continues with a gap and a new base.
// Shed never waits for the disk.
func (w *Writer) Shed(littleSpace bool) {
	limit := maxBacklog
	if littleSpace {
		limit = leastShed
	}
	if dropped, ok := w.shed(limit); ok {
		w.o.Logger.Warn("the archive is stalled; the raft log no longer keeps the entries that are not archived", zap.String("dir", w.o.Dir),
			zap.Uint64("from-index", dropped.oldest), zap.Int("bytes", dropped.bytes), zap.Bool("disk-space-low", littleSpace))
	}
}

func (w *Writer) shed(limit int) (dropped backlog, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	dropped = w.mu.backlog
	// The newest entry stays. With it, the next Write notices the gap and requests a base, even if no further entry is applied.
	kept := w.mu.waiting[max(len(w.mu.waiting)-1, 0):]
	if dropped.bytes <= limit || w.o.Now().Sub(dropped.since) < stallTime || oldest(kept) == dropped.oldest {
		return backlog{}, false
	}
	w.mu.waiting, w.mu.bytes, w.mu.backlog = slices.Clone(kept), 0, backlogOf(kept)
	for _, r := range kept {
		w.mu.bytes += w.size(r.entry)
	}
	return dropped, true
}
