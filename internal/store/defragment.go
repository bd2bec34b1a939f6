package store

import (
	"bytes"
	"context"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// defragmentPart is about how many bytes of tables Defragment rewrites at a time.
const defragmentPart = 64 << 20

// Defragment rewrites the segments and tables, to free the space of deleted records. It works in parts, so that the
// engine can run its own compactions in between; without them, the engine would stall writes. The callback room, if
// set, is called before each part with the extra bytes that the part may need until its old tables are deleted. If
// room returns an error, the defragmentation ends with it. Only a refused segment is tried once more, after the tables.
func (s *Store) Defragment(ctx context.Context, room func(bytes int64) error) error {
	return s.defragment(ctx, defragmentPart, room)
}

func (s *Store) defragment(ctx context.Context, partBytes int64, room func(bytes int64) error) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.users.leave()
	// The segments come first, because they usually need less room and free more.
	unfinished := s.defragmentRecords(ctx, room)
	if unfinished != nil && (ctx.Err() != nil || s.alive() != nil) {
		return unfinished
	}
	if err := s.defragmentTables(ctx, partBytes, room); err != nil || unfinished == nil {
		return err
	}
	return s.defragmentRecords(ctx, room) // the tables may have freed the missing room
}

// defragmentTables rewrites all tables, in parts of about partBytes.
func (s *Store) defragmentTables(ctx context.Context, partBytes int64, room func(bytes int64) error) error {
	if err := s.Flush(); err != nil { // a deletion that is not in a table frees nothing
		return err
	}
	levels, err := s.db.SSTables()
	if err != nil {
		return fmt.Errorf("store: defragment: %w", err)
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop() // cancels a compaction that is still running after await has returned
	start := []byte{0}
	for _, p := range partsOf(levels, partBytes) {
		if room != nil {
			if err := room(p.bytes); err != nil {
				return err
			}
		}
		if err := s.compact(ctx, start, p.end); err != nil {
			return fmt.Errorf("store: defragment: %w", err)
		}
		start = append(p.end, 0)
	}
	return s.alive()
}

// compact rewrites the tables with keys from start to end.
func (s *Store) compact(ctx context.Context, start, end []byte) error {
	var err error
	if dead := s.await(func() { err = s.db.Compact(ctx, start, end, false) }); dead != nil {
		return dead
	}
	return err
}

// part is a range of keys that begins where the part before it ends, and the bytes of the tables that begin in it.
type part struct {
	end   []byte
	bytes int64
}

// partsOf splits the key space at table boundaries of the largest level, so that each part has about size bytes. The
// last part ends after all keys.
func partsOf(levels [][]pebble.SSTableInfo, size int64) []part {
	var parts []part
	var largest []pebble.SSTableInfo
	var most int64
	for _, tables := range levels[1:] { // tables of level 0 are not in the order of their keys
		var bytes int64
		for i := range tables {
			bytes += int64(tables[i].Size)
		}
		if bytes > most {
			most, largest = bytes, tables
		}
	}
	var sum int64
	for i := range largest {
		if sum += int64(largest[i].Size); sum >= size {
			parts, sum = append(parts, part{end: bytes.Clone(largest[i].Largest.UserKey)}), 0
		}
	}
	parts = append(parts, part{end: []byte{recordEnd}})
	for _, tables := range levels {
		for i := range tables {
			at := 0
			for at < len(parts)-1 && bytes.Compare(tables[i].Smallest.UserKey, parts[at].end) > 0 {
				at++
			}
			parts[at].bytes += int64(tables[i].Size)
		}
	}
	return parts
}
