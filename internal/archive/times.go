package archive

import (
	"math"
	"time"
)

const (
	// leastStep is the smallest backward step of the member's clock that the archive takes into account.
	leastStep = time.Second
	// baseDelay is how much later than the entries after it a base may be dated.
	baseDelay = time.Minute
	// mostSkew is how far in the future an entry may be dated, and still counts as correct.
	mostSkew = time.Minute
)

// steppedBack reports whether the wall clock was set back between two readings.
func steppedBack(first, second time.Time) bool {
	return first.Round(0).Sub(second.Round(0)) > leastStep
}

// times has the state of a replay that searches for a time. The times of entries may be unknown, and need not ascend.
type times struct {
	known    time.Time // of the last entry that is not late (see header.LateTo), or of the base
	late     []segment // if run has stopped at a late entry: its file and the following ones
	onlyLate bool      // run ignores the moment, and stops at the first entry that is not late

	nextBase      uint64    // the entry index of the following base; MaxUint64 if there is none
	horizon       uint64    // nextInTime opens no file that begins after this index
	highest       time.Time // the highest time so far, without those of a clock that was ahead
	corrected     uint64    // the first entry after the correction of a clock that was ahead
	began         time.Time // when the replay began, by the clock of this process
	ahead         bool      // see Restored
	setBack       bool      // see Restored
	beforeSetBack int64     // see Restored
}

// newTimes returns the state for a replay that begins with bases[0].
func newTimes(bases []base, now time.Time) times {
	t := times{began: time.Now(), known: bases[0].made, highest: bases[0].made.Add(-baseDelay), nextBase: math.MaxUint64, horizon: math.MaxUint64}
	// A start with a clock that is ahead makes a base, so its correction lies behind that base.
	for i, b := range bases[1:] {
		if i == 0 {
			t.nextBase = b.index
		} else if !b.made.After(now) {
			t.horizon = b.index
			break
		}
	}
	return t
}

// checkTime is called for each entry before it is replayed, and reports whether the moment is before that entry.
// The entry is in the file s, which the files in later follow.
func (p *replay) checkTime(got record, late bool, s segment, later []segment) (done bool, err error) {
	index := got.entry.GetIndex()
	if index < p.corrected {
		return false, nil
	}
	if got.at.After(p.to.Time) {
		next, passed := p.nextInTime(index, s, later)
		if next != 0 && !passed {
			p.corrected = next
			return false, nil
		}
		if late {
			p.late = append([]segment{s}, later...)
		}
		p.setBack, p.ahead = next != 0, p.isFuture(got.at)
		return true, p.apply()
	}
	if !late {
		p.known = got.at
	}
	switch {
	case !got.at.Before(p.highest):
		p.highest, p.beforeSetBack = got.at, 0
	case p.beforeSetBack == 0 && steppedBack(p.highest, got.at):
		err = p.apply()
		p.beforeSetBack = p.machine.View().Keys.Revision
	}
	return false, err
}

// isFuture reports whether the time of an entry is certainly wrong. The archive may grow during the replay. If the
// present is before the base, the clock of this machine is the wrong one.
func (p *replay) isFuture(at time.Time) bool {
	return !p.to.Now.Before(p.base.made.Add(-mostSkew)) && at.After(p.to.Now.Add(time.Since(p.began)+mostSkew))
}

// nextInTime searches from the entry index on, which is in s. It returns the next entry that is dated at or before the requested
// time, or 0. passed reports whether an entry before that one has a later time that is not in the future.
//
// The Writer begins a file when the clock is set back. So the first entry of a later file is enough, unless its time is wrong.
func (p *replay) nextInTime(index uint64, s segment, later []segment) (next uint64, passed bool) {
	for i, s := range append([]segment{s}, later...) {
		if i > 0 && s.first > p.horizon {
			break
		}
		r, err := openSegment(p.fs, p.fs.PathJoin(p.dir, s.name))
		if err != nil {
			break
		}
		for more := true; more && next == 0; {
			got, err := r.next()
			switch {
			case err != nil:
				more = false
			case got.entry.GetIndex() < index, p.isFuture(got.at):
			case got.at.After(p.to.Time):
				passed, more = true, i == 0
			case s.first <= p.nextBase || !got.at.Before(p.base.made): // otherwise the clock was behind, after the next base
				next = got.entry.GetIndex()
			}
		}
		if _ = r.close(); next != 0 { // the file was only read
			break
		}
	}
	return next, passed
}

// repeated reports whether the base has an entry that is dated after the requested time, and not in the future.
// Such a base was made after the clock was set back.
func (p *replay) repeated(segments []segment) bool {
	for _, s := range segments {
		if p.to.Revision > 0 || s.first > p.base.index+1 {
			break
		}
		r, err := openSegment(p.fs, p.fs.PathJoin(p.dir, s.name))
		if err != nil {
			continue // the restore does not need this file
		}
		_ = r.close() // the file was only read
		if r.SetBackFrom.After(p.to.Time) && !p.isFuture(r.SetBackFrom) {
			return true
		}
	}
	return false
}

// unknownTimes returns nil unless run has stopped at a late entry. It applies the late entries to find
// their revisions, so the store no longer has the state of the moment afterwards.
func (p *replay) unknownTimes() *UnknownTimes {
	if p.late == nil {
		return nil
	}
	p.onlyLate = true
	if err := p.run(p.late); err != nil {
		_ = p.apply() // a gap or damage after the moment only shortens the reported range
	}
	return &UnknownTimes{From: p.known, To: p.last, Revision: p.machine.View().Keys.Revision}
}
