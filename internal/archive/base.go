package archive

import (
	"errors"
	"io"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"etcd.alt/api/errs"
	"etcd.alt/internal/store"
)

// BaseDue reports whether a base has to be made now. If so, the caller must call AddBase. BaseDue must not
// run concurrently with Write.
func (w *Writer) BaseDue() bool {
	now := w.o.Now()
	due := w.wantBase.Load() || w.since > baseEntries || now.Sub(w.baseMade) > w.o.BasePause
	pause := time.Duration(w.baseAfter.Load() - now.UnixNano())
	if w.Last() == 0 || !due || pause > 0 && pause <= baseRetry { // a longer pause means that the clock was ahead
		return false
	}
	w.wantBase.Store(false)
	w.since, w.baseMade = 0, now
	w.endSegment() // a file is read from its start, so damage to entries before the base would hide those after it
	return true
}

// HasBase reports whether a base was begun after the last gap and has not failed. Once that base is
// written, all later states can be restored.
func (w *Writer) HasBase() bool { return w.Last() > 0 && !w.wantBase.Load() }

// AddBase deletes the files that are not needed to cover the retention period, and adds the current state
// to the archive. If it fails, BaseDue reports true again after baseRetry. It ends early when stop is
// closed.
func (w *Writer) AddBase(stop <-chan struct{}) error {
	err := w.base(stop)
	if err != nil {
		w.baseAfter.Store(w.o.Now().Add(baseRetry).UnixNano())
		w.wantBase.Store(true)
		w.failures.Add(1)
		return err
	}
	w.failures.Store(0)
	w.sinceBase.Store(0)
	return nil
}

// FailedBases returns the number of bases that have failed since the last one was added. Any goroutine may call it.
func (w *Writer) FailedBases() uint64 { return w.failures.Load() }

func (w *Writer) base(stop <-chan struct{}) error {
	if err := w.owner.confirm(); err != nil {
		return err
	}
	if err := w.prune(w.o.Now()); err != nil { // first, or a full disk would stay full
		w.o.Logger.Warn("old files of the archive could not be deleted", zap.String("dir", w.o.Dir), zap.Error(err))
	}
	s, err := w.o.Base()
	if err != nil {
		return err
	}
	index, revision := s.Position()
	path := w.o.FS.PathJoin(w.o.Dir, baseName(index, revision, w.o.Now().Add(-s.Age())))
	if err := store.Join(w.save(s, path, stop), s.Close()); err != nil {
		return errors.Join(err, w.o.FS.RemoveAll(path+partSuffix))
	}
	w.o.Logger.Info("added a base to the archive", zap.String("path", path), zap.Int64("revision", revision))
	return nil
}

// save writes a snapshot under a temporary name, and renames the file to path when it is complete.
func (w *Writer) save(s Snapshot, path string, stop <-chan struct{}) error {
	f, err := w.o.FS.Create(path+partSuffix, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	f = withWriteback(f)
	_, err = s.WriteTo(&stoppable{f, stop})
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := w.owner.confirm(); err != nil {
		return err
	}
	if err := w.o.FS.Rename(path+partSuffix, path); err != nil {
		return err
	}
	return syncDir(w.o.FS, w.o.Dir)
}

// stoppable is a writer that fails when stop is closed.
type stoppable struct {
	io.Writer
	stop <-chan struct{}
}

func (s *stoppable) Write(b []byte) (int, error) {
	select {
	case <-s.stop:
		return 0, errs.Stopped
	default:
		return s.Writer.Write(b)
	}
}
