package segment

import "slices"

// Adopt writes a segment with records from outside the log. fill adds them, in their order, and returns the exclusive upper bound of their
// main revisions. The segment is durable when Adopt returns. If records may be dropped meanwhile, call BeginAdopt first.
func (l *Log) Adopt(from int64, fill func(add func(*Record) error) (to int64, err error)) error {
	l.rewriting.Lock()
	defer l.rewriting.Unlock()
	return l.replace(nil, from, fill)
}

// DeleteUnneeded deletes the segments in which Open has found no needed record. A crash after an Adopt leaves such a segment, and
// Rewrite cannot free it, because it lies in the gap. The callback rest is as for Rewrite.
func (l *Log) DeleteUnneeded(rest func()) error {
	l.rewriting.Lock()
	r, parts, err := l.sealed()
	if err == nil {
		if unneeded := slices.DeleteFunc(slices.Clone(parts), func(p part) bool { return p.last != Revision{} }); len(unneeded) > 0 {
			l.install(unneeded, nil)
		}
		r.Close()
	}
	l.rewriting.Unlock()
	if err != nil {
		return err
	}
	return l.clean(rest)
}

// BeginAdopt makes Drop remember records that are not in a segment yet. Call it before the records for an Adopt are read,
// and call end after the Adopt. end counts the remembered records as garbage of the new segment.
func (l *Log) BeginAdopt() (end func()) {
	l.adopting(true)
	return func() { l.adopting(false) }
}

func (l *Log) adopting(runs bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.adopting = runs
	l.dropLate()
}
