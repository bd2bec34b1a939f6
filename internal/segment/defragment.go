package segment

import (
	"errors"
	"fmt"
)

// ErrShared is returned by RewriteAll if Options.Shared holds, and the disk has too little space for both the old and the
// new segments. It wraps ErrNotReplaced.
var ErrShared = fmt.Errorf("%w: a snapshot keeps the old files, and the disk has little free space; try again after the snapshot", ErrNotReplaced)

// RewriteAll replaces each sealed segment that has garbage, one after the other. The smallest replacement comes first,
// so that it makes room for larger ones. room is called before each that is not empty, with the bytes that it may take.
// If room returns an error, RewriteAll returns it.
func (l *Log) RewriteAll(needed func(from, to int64, fn func(Revision) error) error, room func(bytes int64) error) error {
	l.writing.Lock()
	newest := l.writing.number
	l.writing.Unlock()
	for {
		var refused error
		worked, err := l.rewrite(needed, nil, func(parts []part) (window, bool) {
			w, total := l.cheapest(parts, newest)
			switch {
			case w.live == 0:
			case l.shared() && (l.littleSpace() || total > l.Room()/2):
				refused = ErrShared
			default:
				refused = room(headerBytes + w.live + entryBytes*(w.live/blockBytes+1) + footerBytes)
			}
			return w, w.count > 0 && refused == nil
		})
		if err = errors.Join(refused, err); err != nil || !worked {
			return err
		}
	}
}

// cheapest looks at the segments with garbage, up to the number newest. It returns the one with the smallest replacement,
// and the size of all replacements. The window is empty if there is no such segment.
func (l *Log) cheapest(parts []part, newest uint64) (best window, total int64) {
	for i := range parts {
		p := &parts[i]
		live, all := p.needed(), p.end-headerBytes
		if p.number > newest || live == all {
			continue
		}
		if !l.counted.Load() {
			live = all
		}
		if total += live; best.count == 0 || live < best.live {
			best = window{first: i, count: 1, live: live}
		}
	}
	return best, total
}
