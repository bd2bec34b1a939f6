package datadir

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/internal/store"
)

// copyCacheBytes is the size of a copy's block cache. A copy is read in order, so no block is
// needed twice.
const copyCacheBytes = 1 << 20

// Copy is a verified copy of the store, opened for reading. It shares its tables with the store, which stays in
// use. The caller must close the Copy before it closes Data.
type Copy struct {
	Store *store.Store
	// Applied is the last entry with effects in the copy.
	Applied store.Applied

	data  *Data
	made  time.Time // before the verification, which may take minutes
	dir   string
	fatal error // the error from OnFatal; set before the failing read returns
}

// Copy makes a durable copy of the current store. If a file is damaged, the error names it. If ctx ends, Copy
// returns its cause before it verifies the next file.
func (d *Data) Copy(ctx context.Context) (*Copy, error) {
	verifying, cancel := context.WithCancelCause(d.copies)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })()
	c := &Copy{data: d, dir: d.copyDir()}
	if err := d.options.AroundCheckpoint(func() error { return c.make(verifying) }); err != nil {
		return nil, errors.Join(err, c.remove())
	}
	return c, nil
}

// StopCopies makes running and later calls of Copy and ArchiveFormat2 fail with errs.Stopped. With a large
// store, they take longer than a member has for its stop. For the same reason, deletions no longer rest.
func (d *Data) StopCopies() { d.stopCopies(errs.Stopped) }

// CopyContext returns the context for other long work on a copy or a snapshot. StopCopies ends it with the cause errs.Stopped.
func (d *Data) CopyContext() context.Context { return d.copies }

// Age returns the time since the state was copied.
func (c *Copy) Age() time.Duration { return c.data.options.Now().Sub(c.made) }

// Close closes the store of the copy and deletes it. It also returns the error of any read that
// has found damage.
func (c *Copy) Close() error { return store.Join(c.closeStore(), c.remove()) }

// Release is Close for a caller that has its result already. It leaves a failed deletion to RetryDeletions, and returns only
// the errors of the store.
func (c *Copy) Release() error {
	err := c.closeStore()
	_ = c.remove()
	return err
}

func (c *Copy) closeStore() error { return store.Join(c.Store.Close(), c.fatal) }

func (c *Copy) remove() error { return c.data.removeCopy(c.dir) }

// removeCopy deletes the copy in dir. After an error, RetryDeletions tries again.
func (d *Data) removeCopy(dir string) error {
	err := d.remove(dir)
	if s := &d.snapshots; err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.undeleted = append(s.mu.undeleted, dir)
	}
	return err
}

// RetryDeletions deletes copies in the background if their deletion has failed, for example for lack of descriptors. Such a
// copy keeps the space of replaced files, and delays the rewrites on a nearly full disk. failed is called with each error.
func (d *Data) RetryDeletions(failed func(error)) {
	s := &d.snapshots
	s.mu.Lock()
	dirs := s.mu.undeleted
	s.mu.undeleted = nil
	s.mu.Unlock()
	for _, dir := range dirs {
		d.discard(dir, failed)
	}
}

// make makes the copy, verifies it, and opens it. Damage in the copy is reported as damage to the store.
func (c *Copy) make(ctx context.Context) error {
	d := c.data
	from := d.Store()
	least, _, err := from.Applied()
	if err != nil {
		return err
	}
	if err := d.checkpoint(ctx, from, c.dir); err != nil {
		return err
	}
	c.made = d.options.Now()
	if err := store.Verify(ctx, d.directory.fs, c.dir, d.options.Pace()); err != nil {
		return fmt.Errorf("datadir: the store in %s: %w", from.Dir(), err)
	}
	o := d.options.Store
	o.OnFatal = func(err error) { c.fatal = err }
	o.Dir, o.ReadOnly, o.OnFlush, o.AroundCommit = c.dir, true, nil, nil
	o.CacheBytes = copyCacheBytes
	if c.Store, err = store.Open(o); err != nil {
		return err
	}
	var ok bool
	c.Applied, ok, err = c.Store.Applied()
	switch {
	case err != nil:
	case !ok:
		err = fmt.Errorf("datadir: the copy in %s has no record of the applied entry", c.dir)
	case c.Applied.Index < least.Index:
		// The engine reads a manifest up to the damage, and silently ignores the rest.
		err = fmt.Errorf("datadir: the manifest in %s is damaged: its copy ends at entry %d, the store at %d", from.Dir(), c.Applied.Index, least.Index)
	}
	if err != nil {
		return store.Join(err, c.closeStore())
	}
	return nil
}

// checkpoint copies a store to dir. Without hard links, the copy takes as much space as the store. Such copies are made one
// at a time, because the free space shows a copy only after it is written.
func (d *Data) checkpoint(ctx context.Context, from *store.Store, dir string) error {
	if d.options.Room != nil && d.directory.lacksHardLinks() {
		d.snapshots.writing.Lock()
		defer d.snapshots.writing.Unlock()
		if err := context.Cause(ctx); err != nil { // the copy before this one may have taken minutes
			return err
		}
		if err := d.options.Room(int64(from.KnownBytes())); err != nil {
			return fmt.Errorf("datadir: the file system has no hard links: %w", err)
		}
	}
	return from.Checkpoint(dir)
}
