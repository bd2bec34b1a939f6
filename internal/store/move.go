package store

import (
	"context"
	"fmt"

	"etcd.alt/internal/segment"
)

// errNoRoomForMove means that the records of format 2 stay in the engine until the disk has more room.
var errNoRoomForMove = fmt.Errorf("%w: too little free space", segment.ErrNotReplaced)

// checkSpaceForMove holds back the move in the background while the disk is nearly full. Records grow when they leave the
// compressed tables, and the engine needs the remaining space to free that of deleted keys.
func (s *Store) checkSpaceForMove() error {
	if s.littleSpace() {
		return fmt.Errorf("store: move records into a segment: %w", errNoRoomForMove)
	}
	return nil
}

// adoptAll moves all records of format 2 into segments. It calls check before each portion, and ends with its error.
// If another call is running, adoptAll blocks until that call or ctx has ended.
func (s *Store) adoptAll(ctx context.Context, check func() error, rest func()) error {
	select {
	case s.tidying.moving <- struct{}{}:
		defer func() { <-s.tidying.moving }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if !s.inEngine.Load() || s.opts.InEngine {
		return nil
	}
	if err := s.records.DeleteUnneeded(rest); err != nil { // a portion that was moved before a crash is moved again
		return err
	}
	for more := true; more; {
		err := check()
		if err == nil {
			more, err = s.adopt(rest)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// adopt moves the oldest records of format 2 into a segment, and reports whether there are more. After a crash they may be in both places.
func (s *Store) adopt(rest func()) (more bool, err error) {
	// The cursor still returns records that are deleted after it was opened. A deletion just before that counts as garbage,
	// too. That only makes a rewrite come earlier.
	end := s.records.BeginAdopt()
	defer end()
	var from, to Revision
	c := &Records{Cursor: s.cursor([]byte{recordPrefix}, []byte{recordEnd}, false)}
	defer c.Close()
	if !c.nextKey() {
		if err := c.Close(); err != nil {
			return false, err
		}
		s.inEngine.Store(false)
		return false, nil
	}
	from = c.revision
	room := s.records.Room()
	err = s.records.Adopt(from.Main, func(add func(*segment.Record) error) (int64, error) {
		var bytes int64
		for last := int64(0); ; {
			if s.tidying.stopping() {
				return 0, errStopped
			}
			if c.revision.Main != last && (bytes >= s.segmentBytes() || c.revision.Main-from.Main > segment.Span) {
				more = true
				break
			}
			value, err := c.iter.ValueAndErr()
			if err != nil {
				return 0, s.reader.cause(err)
			}
			last = c.revision.Main
			record := &segment.Record{Revision: c.revision, Tombstone: c.tombstone, Value: value}
			if bytes += record.Bytes(); bytes > room { // a full disk would end the member
				return 0, errNoRoomForMove
			}
			if err := add(record); err != nil {
				return 0, err
			}
			to = Revision{Main: last + 1}
			if rest != nil {
				rest()
			}
			if !c.nextKey() {
				break
			}
		}
		return to.Main, c.Close() // a read that failed ends the walk, too
	})
	if err != nil {
		return false, fmt.Errorf("store: move records into a segment: %w", err)
	}
	b := s.NewBatch()
	b.fail(b.batch.DeleteRange(appendRecordKey(nil, from, false), appendRecordKey(nil, to, false), nil))
	if err := b.Commit(); err != nil {
		return false, err
	}
	if !more {
		s.inEngine.Store(false)
	}
	return more, s.Flush() // the engine frees the space of the moved records only after a flush
}

func (s *Store) segmentBytes() int64 {
	if s.opts.SegmentBytes > 0 {
		return s.opts.SegmentBytes
	}
	return segment.DefaultBytes
}
