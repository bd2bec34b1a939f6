package main

import (
	"sort"
	"time"
)

// period is the time in which a call or a sync ran.
type period struct{ begin, end time.Time }

func (p period) length() time.Duration { return p.end.Sub(p.begin) }

// periods are in the order of time, and do not overlap.
type periods []period

// longest returns the longest period, or a zero period if there is none.
func (ps periods) longest() (longest period) {
	for _, p := range ps {
		if p.length() > longest.length() {
			longest = p
		}
	}
	return longest
}

// outside returns how much of p lies in none of the periods.
func (ps periods) outside(p period) time.Duration {
	rest := p.length()
	first := sort.Search(len(ps), func(i int) bool { return ps[i].end.After(p.begin) })
	for _, q := range ps[first:] {
		if !q.begin.Before(p.end) {
			break
		}
		rest -= min(q.end.Sub(p.begin), p.length()) - max(q.begin.Sub(p.begin), 0)
	}
	return rest
}
