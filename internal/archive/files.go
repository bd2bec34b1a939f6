package archive

import (
	"cmp"
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// partSuffix is the end of the name of a file that is not complete.
	partSuffix = ".part"
	// damagedSuffix is the end of the name of a file of entries that inspect has taken out of the archive.
	damagedSuffix = ".damaged"
)

// base is a snapshot of the state in the folder.
type base struct {
	name     string
	index    uint64
	revision int64
	made     time.Time
}

// baseName rounds the time up, so that the state of a base is never newer than its time.
func baseName(index uint64, revision int64, made time.Time) string {
	return fmt.Sprintf("base-%016x-%d-%d.db", index, revision, made.Add(time.Second-1).Unix())
}

// segment is a file of entries.
type segment struct {
	name  string
	first uint64
}

func segmentName(first uint64) string { return fmt.Sprintf("entries-%016x.log", first) }

// list returns the files of the folder, which may be absent, in the order of their entries.
func list(fs vfs.FS, dir string) (bases []base, segments []segment, err error) {
	names, err := fs.List(dir)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil, nil
	}
	for _, name := range names {
		var b base
		var seconds int64
		if n, _ := fmt.Sscanf(name, "base-%x-%d-%d.db", &b.index, &b.revision, &seconds); n == 3 {
			if b.name, b.made = name, time.Unix(seconds, 0); name == baseName(b.index, b.revision, b.made) {
				bases = append(bases, b)
			}
		}
		var s segment
		if n, _ := fmt.Sscanf(name, "entries-%x.log", &s.first); n == 1 && name == segmentName(s.first) {
			s.name = name
			segments = append(segments, s)
		}
	}
	slices.SortFunc(bases, func(a, b base) int { return cmp.Or(cmp.Compare(a.index, b.index), a.made.Compare(b.made)) })
	slices.SortFunc(segments, func(a, b segment) int { return cmp.Compare(a.first, b.first) })
	return bases, segments, err
}

// lastFile returns the name of the newest segment. Without segments it returns that of the newest base, or "".
func lastFile(bases []base, segments []segment) string {
	switch {
	case len(segments) > 0:
		return segments[len(segments)-1].name
	case len(bases) > 0:
		return bases[len(bases)-1].name
	}
	return ""
}

// prune deletes the bases that are older than the retention, except the newest whole one, and the entries
// before the oldest base that stays. seen is a time that has certainly passed since the newest base.
func prune(fs vfs.FS, dir string, now time.Time, retention, seen time.Duration) error {
	bases, segments, err := list(fs, dir)
	if err != nil || len(bases) == 0 {
		return err
	}
	keep := oldestNeeded(bases, now, retention, seen)
	for i := keep; keep > 0 && i >= 0; i-- { // an earlier base can replace a damaged one
		if checkBase(fs, dir, bases[i]) == nil {
			keep = i
			break
		}
	}
	for _, b := range bases[:keep] {
		if err := remove(fs, fs.PathJoin(dir, b.name)); err != nil {
			return err
		}
	}
	for i, s := range segments {
		if i+1 == len(segments) || segments[i+1].first > bases[keep].index+1 {
			break
		}
		if err := remove(fs, fs.PathJoin(dir, s.name)); err != nil {
			return err
		}
	}
	return nil
}

// remove deletes a file. A missing file is no error, because Write and AddBase may prune concurrently.
func remove(fs vfs.FS, path string) error {
	if err := fs.Remove(path); !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	return nil
}

// oldestNeeded returns the index in bases of the newest base that is older than the retention, or 0. To
// tolerate a wrong clock, it skips bases that are dated in the future or earlier than a preceding base.
func oldestNeeded(bases []base, now time.Time, retention, seen time.Duration) (place int) {
	var last time.Time
	start := retentionStart(bases, now, retention, seen)
	for i, b := range bases {
		if b.made.After(now) || b.made.Before(last) {
			continue
		}
		if b.made.After(start) {
			break
		}
		place, last = i, b.made
	}
	return place
}

// retentionStart returns the time at which the retention period begins. A long time without a base may be a jump of the
// clock, so it does not count in full:
//
//   - The time since the newest base counts for at most basePause, or for seen if that is longer.
//   - If more than twice basePause lies between two bases, that time counts as basePause.
func retentionStart(bases []base, now time.Time, retention, seen time.Duration) time.Time {
	var dates []time.Time
	for _, b := range bases {
		if !b.made.After(now) {
			dates = append(dates, b.made)
		}
	}
	slices.SortFunc(dates, time.Time.Compare)
	if n := len(dates); n > 0 && now.Sub(dates[n-1]) > max(basePause, seen) {
		now = dates[n-1].Add(max(basePause, seen))
	}
	start := now.Add(-retention)
	for i := len(dates) - 1; i > 0 && dates[i].After(start); i-- {
		if dates[i].Sub(dates[i-1]) > 2*basePause {
			start = dates[i-1].Add(basePause - dates[i].Sub(start))
		}
	}
	return start
}
