package archive

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"etcd.alt/api/errs"
	"etcd.alt/internal/backup"
)

// Verify checks that the newest base is whole, and that the entries after it reach the newest file. If not, no later state could
// be restored: Verify logs a warning, and makes a base due. It may run concurrently with Write and AddBase. It ends early when
// stop is closed.
func (w *Writer) Verify(stop <-chan struct{}) {
	bases, segments, err := list(w.o.FS, w.o.Dir)
	if err != nil || len(bases) == 0 {
		return // Write reports the error, or makes a base due
	}
	newest := bases[len(bases)-1]
	if err = checkBase(w.o.FS, w.o.Dir, newest); err == nil {
		err = w.checkEntries(newest.index+1, segments, stop)
	}
	if err == nil || errors.Is(err, errs.Stopped) {
		return
	}
	if bases, _, _ := list(w.o.FS, w.o.Dir); len(bases) > 0 && bases[len(bases)-1].name != newest.name {
		return // a newer base was added meanwhile, and prune may have deleted the files
	}
	w.o.Logger.Warn("the archive is incomplete; making a new base", zap.String("dir", w.o.Dir), zap.Error(err))
	w.wantBase.Store(true)
}

// checkBase returns an error if a base is empty or was cut. It reads only the first pages.
func checkBase(fs vfs.FS, dir string, b base) error {
	file, err := backup.Open(fs, fs.PathJoin(dir, b.name))
	if err != nil {
		return err
	}
	if !file.HasHash() {
		err = fmt.Errorf("%s was cut: %w", file.Path, backup.ErrNoHash)
	}
	return errors.Join(err, file.Close())
}

// checkEntries returns an error if an entry is missing from next up to the beginning of the last file, which is being written.
func (w *Writer) checkEntries(next uint64, segments []segment, stop <-chan struct{}) error {
	p := pacer{stop: stop}
	for i, s := range segments {
		last := i+1 == len(segments)
		if !last && segments[i+1].first <= next {
			continue
		}
		r, err := openSegment(w.o.FS, w.o.FS.PathJoin(w.o.Dir, s.name))
		switch {
		case err != nil:
			return err
		case s.first > next && r.AfterGap: // that gap has already made a base due
			return r.close()
		case s.first > next:
			err = fmt.Errorf("the entries from %d to %d are missing: the file before %s is lost or damaged", next, s.first-1, r.path)
		case !last:
			next, err = r.end(next, &p)
		}
		if err = errors.Join(err, r.close()); err != nil {
			return err
		}
	}
	return nil
}

// end reads all intact records, and returns the index after the last one, or next if that is higher.
func (r *segmentReader) end(next uint64, p *pacer) (uint64, error) {
	for {
		got, err := r.next()
		if err == io.EOF {
			return next, nil
		}
		if err == nil {
			err = p.read(got.size())
		}
		if err != nil {
			return 0, err
		}
		next = max(next, got.entry.GetIndex()+1)
	}
}

// pacer limits the rate of reads, because the disk may be that of the raft log.
type pacer struct {
	stop  <-chan struct{}
	bytes int // since the last pause
}

// A pacer pauses for verifyPause after each verifyBytes.
const (
	verifyBytes = 8 << 20
	verifyPause = 100 * time.Millisecond
)

// read counts bytes, and pauses if that is due. It returns errs.Stopped if p.stop ends the pause.
func (p *pacer) read(bytes int) error {
	if p.bytes += bytes; p.bytes < verifyBytes {
		return nil
	}
	p.bytes = 0
	select {
	case <-time.After(verifyPause):
		return nil
	case <-p.stop:
		return errs.Stopped
	}
}
