package main

import (
	"testing"
	"time"
)

func TestPeriods_Outside(t *testing.T) {
	span := func(begin, end int64) period { return period{time.UnixMilli(begin), time.UnixMilli(end)} }
	syncs := periods{span(100, 300), span(310, 560), span(1000, 1001)}
	for _, c := range []struct {
		name string
		call period
		want time.Duration // in milliseconds
	}{
		{"before all syncs", span(0, 100), 100},
		{"after all syncs", span(1001, 1500), 499},
		{"between two syncs", span(600, 900), 300},
		{"within a sync", span(150, 250), 0},
		{"around a sync", span(900, 1100), 199},
		{"from one sync into the next", span(200, 500), 10},
		{"over two syncs", span(90, 570), 30},
	} {
		if got := syncs.outside(c.call); got != c.want*time.Millisecond {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want*time.Millisecond)
		}
	}
	if got := syncs.longest(); got != syncs[1] {
		t.Errorf("the longest is %v, want %v", got, syncs[1])
	}
}
