package store

import (
	"context"
	"errors"
	"fmt"
)

// copyBatch is about how many bytes a batch of a copy has.
const copyBatch = 4 << 20

// CopyToFormat2 writes the content of the store into a new store of format 2 in dir. Members of the
// first released version can read that format. The callback adapt, if set, may change the complete copy.
// If ctx ends, CopyToFormat2 returns its cause.
func (s *Store) CopyToFormat2(ctx context.Context, dir string, adapt func(*Store) error) error {
	o := s.opts
	o.Dir, o.InEngine, o.ReadOnly, o.MustExist = dir, true, false, false
	o.OnFatal, o.OnFlush, o.AroundCommit, o.BeforeRetry = nil, nil, nil, nil
	to, err := Open(o)
	if err != nil {
		return err
	}
	if err = s.copyTo(ctx, to); err == nil && adapt != nil {
		err = adapt(to)
	}
	if err := Join(err, to.Close()); err != nil {
		return fmt.Errorf("store: copy %s to format 2: %w", s.opts.Dir, err)
	}
	return nil
}

func (s *Store) copyTo(ctx context.Context, to *Store) error {
	b := to.NewBatch()
	defer func() { b.Discard() }()
	full := func() error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if b.Bytes() < copyBatch {
			return nil
		}
		err := b.Commit()
		b = to.NewBatch()
		return err
	}
	format := string(appendSpaceKey(nil, spaceMeta, []byte(metaFormat)))
	spaces := s.cursor(nil, []byte{entryPrefix}, false)
	for spaces.Next() {
		value, err := spaces.Value()
		if err == nil && string(spaces.iter.Key()) != format {
			b.fail(b.batch.Set(spaces.iter.Key(), value, nil))
			err = full()
		}
		if err != nil {
			return errors.Join(err, spaces.Close())
		}
	}
	if err := spaces.Close(); err != nil {
		return err
	}
	records := s.Records(Revision{}, Revision{})
	for records.Next() {
		value, err := records.Value()
		if err == nil {
			var entry []byte
			if entry, err = records.Cursor.Value(); err == nil {
				b.SetRecord(records.Revision(), records.Tombstone(), value, entry)
				err = full()
			}
		}
		if err != nil {
			return errors.Join(err, records.Close())
		}
	}
	return errors.Join(records.Close(), b.Commit())
}
