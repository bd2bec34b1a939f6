package compactor

import (
	"errors"
	"fmt"
	"strconv"
	"time"
)

// Policy decides when to compact. Only one goroutine may use it.
type Policy interface {
	// Pace returns the interval for calls of Due.
	Pace() time.Duration
	// Due returns the revision to compact at, or false if no compaction is due. The argument
	// now must never decrease, and revision is the store's current revision.
	Due(now time.Duration, revision int64) (at int64, ok bool)
	// Done is called after a compaction at a revision, or if the history was already compacted
	// up to there. Until then, Due keeps returning that revision or a later one.
	Done(now time.Duration, at int64)
}

// The names of the modes.
const (
	ModePeriodic = "periodic"
	ModeRevision = "revision"
)

// Parse returns the policy for a mode. retention is a duration or a number of hours in the
// periodic mode, and a number of revisions in the other. A retention of "0" or "" disables
// compaction, and the result is nil.
func Parse(mode, retention string) (Policy, error) {
	if retention == "" {
		retention = "0"
	}
	n, err := strconv.ParseInt(retention, 10, 64)
	number := err == nil
	if number && n < 0 {
		return nil, errors.New("the retention must not be negative")
	}
	switch mode {
	case ModeRevision:
		if !number {
			return nil, fmt.Errorf("the retention %q is not a number of revisions", retention)
		}
		if n == 0 {
			return nil, nil
		}
		return &revisions{keep: n}, nil
	case ModePeriodic:
		d := time.Duration(n) * time.Hour
		if number && n > int64(maxPeriod/time.Hour) {
			return nil, fmt.Errorf("the retention of %d hours is longer than %v", n, maxPeriod)
		}
		if !number {
			if d, err = time.ParseDuration(retention); err != nil || d < 0 {
				return nil, fmt.Errorf("the retention %q is neither a duration nor a number of hours", retention)
			}
		}
		if d == 0 {
			return nil, nil
		}
		return newPeriodic(d), nil
	}
	return nil, fmt.Errorf("the mode %q is neither %s nor %s", mode, ModePeriodic, ModeRevision)
}

const (
	// maxPeriod limits a retention that is given as a number of hours. The policy keeps ten samples
	// in memory for each hour of retention.
	maxPeriod = 10 * 365 * 24 * time.Hour
	// longestInterval is the longest time between two periodic compactions.
	longestInterval = time.Hour
	samplesEach     = 10
	// revisionPace is the interval of checks in the revision mode.
	revisionPace = 5 * time.Minute
)

// periodic compacts at regular intervals, at the revision that was current one period ago.
type periodic struct {
	period, interval time.Duration
	samples          []sample // oldest first; of the samples that are at least one period old, only the newest is kept
	compacted        int64
	last             time.Duration // when the last compaction was done
	any              bool          // there was a compaction
}

type sample struct {
	at       time.Duration
	revision int64
}

func newPeriodic(period time.Duration) *periodic {
	return &periodic{period: period, interval: min(period, longestInterval)}
}

func (p *periodic) Pace() time.Duration { return max(p.interval/samplesEach, time.Millisecond) }

func (p *periodic) Due(now time.Duration, revision int64) (at int64, ok bool) {
	p.samples = append(p.samples, sample{now, revision})
	for len(p.samples) > 1 && now-p.samples[1].at >= p.period {
		p.samples = p.samples[1:]
	}
	oldest := p.samples[0]
	early := p.any && now-p.last < p.interval-p.Pace()/2 // the last call may have been late
	if now-oldest.at < p.period || oldest.revision <= p.compacted || early {
		return 0, false
	}
	return oldest.revision, true
}

func (p *periodic) Done(now time.Duration, at int64) { p.compacted, p.last, p.any = at, now, true }

// revisions keeps a fixed number of revisions.
type revisions struct {
	keep      int64
	compacted int64
}

func (r *revisions) Pace() time.Duration { return revisionPace }

func (r *revisions) Due(_ time.Duration, revision int64) (at int64, ok bool) {
	at = revision - r.keep
	return at, at > max(r.compacted, 0)
}

func (r *revisions) Done(_ time.Duration, at int64) { r.compacted = at }
