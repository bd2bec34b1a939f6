package wal

import (
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Prepare preallocates the next segment: a file of SegmentBytes zeros, synced, under a temporary
// name. It takes as long as writing that many bytes, and may run on another goroutine at the same
// time as any other call. It does nothing if a segment is ready or being made. If Release has kept the
// file of an old segment, Prepare overwrites that file.
//
// After an error, such as a full disk, the log works without a prepared segment, and Prepare
// may be called again. ErrLittleSpace means that Prepare did not try.
func (l *Log) Prepare() error {
	path, err := l.spare.start(l.opts, l.opts.hasRoom())
	if path == "" {
		return err
	}
	s, err := openSpare(l.opts, path)
	if err == nil {
		err = s.fill(l.opts)
	} else {
		_ = l.opts.FS.Remove(path) // it exists if it was a released segment
	}
	if keep := l.spare.done(s, err == nil); !keep && s != nil {
		s.discard(l.opts)
	}
	if err != nil {
		return fmt.Errorf("wal: prepare a segment: %w", err)
	}
	return nil
}

// hasRoom reports whether the disk has room for one more segment: LittleSpace is false, and KeepFree bytes
// remain. If the file system does not report its free space, there is assumed to be room.
func (o *Options) hasRoom() bool {
	if o.littleSpace() {
		return false
	}
	if o.KeepFree == 0 {
		return true
	}
	usage, err := o.FS.GetDiskUsage(o.Dir)
	return err != nil || usage.TotalBytes == 0 || usage.AvailBytes >= uint64(o.KeepFree+o.SegmentBytes)
}

func (o *Options) littleSpace() bool { return o.LittleSpace != nil && o.LittleSpace() }

// NeedsPrepare reports whether the active segment is at least half full and no next one is ready or being made.
func (l *Log) NeedsPrepare() bool { return l.spare.needed() }

// spare passes the file of the next segment from Prepare to the log. It is the only mutable part of
// a Log that two goroutines share.
type spare struct {
	mu struct {
		sync.Mutex
		made    uint64 // files made so far: each has a name of its own
		wanted  bool
		making  bool
		closed  bool
		ready   *spareFile
		retired string // the path of a released segment, for the next Prepare; "" for none
	}
}

// newPath returns a temporary name that no file has.
func (p *spare) newPath(o Options) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.newPathLocked(o)
}

func (p *spare) newPathLocked(o Options) string {
	p.mu.made++
	return o.FS.PathJoin(o.Dir, fmt.Sprintf("spare-%d%s", p.mu.made, tempSuffix))
}

func (p *spare) hasRetired() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.retired != ""
}

func (p *spare) keepRetired(path string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.retired = path
}

// deleteRetired deletes the file that Release has kept, if there is one. If that fails, the next Open
// deletes it.
func (p *spare) deleteRetired(o Options) {
	p.mu.Lock()
	path := p.mu.retired
	p.mu.retired = ""
	p.mu.Unlock()
	if path != "" {
		_ = o.FS.Remove(path)
	}
}

func (p *spare) want() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.wanted = true
}

func (p *spare) needed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.wanted && !p.mu.making && !p.mu.closed && p.mu.ready == nil
}

// start reserves the right to make a spare, and returns the path of its file, or "" if there is nothing to do.
// If the spare needs a new file and room is false, start returns ErrLittleSpace.
func (p *spare) start(o Options, room bool) (path string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.mu.making || p.mu.closed || p.mu.ready != nil:
		return "", nil
	case p.mu.retired != "":
		path, p.mu.retired = p.mu.retired, ""
	case room:
		path = p.newPathLocked(o)
	default:
		return "", ErrLittleSpace
	}
	p.mu.making = true
	return path, nil
}

// done ends the work that start began, and reports whether s was kept.
func (p *spare) done(s *spareFile, ok bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.making = false
	if !ok || p.mu.closed {
		return false
	}
	p.mu.ready = s
	return true
}

// take returns the prepared file, or a new empty one. It does not fill a new file: writing SegmentBytes zeros at
// once would block the log for longer than extending the file in steps does.
func (p *spare) take(o Options) (*spareFile, error) {
	p.mu.Lock()
	p.mu.wanted = false
	s := p.mu.ready
	p.mu.ready = nil
	p.mu.Unlock()
	if s != nil {
		return s, nil
	}
	return openSpare(o, p.newPath(o))
}

// close refuses further spares and returns the one that is ready, if any.
func (p *spare) close() *spareFile {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.closed = true
	s := p.mu.ready
	p.mu.ready = nil
	return s
}

// spareFile is a file that will become a segment.
type spareFile struct {
	path   string
	file   vfs.File
	filled int64 // it holds zeros up to here
}

func openSpare(o Options, path string) (*spareFile, error) {
	file, err := o.FS.OpenReadWrite(path, writeCategory)
	if err != nil {
		return nil, err
	}
	return &spareFile{path: path, file: file}, nil
}

// fill writes the zeros and syncs them, so that later syncs of data do not change metadata. It
// syncs after each fillStep, because a sync of the active segment has to wait for all writes that
// are queued on the disk.
func (s *spareFile) fill(o Options) error {
	for s.filled < o.SegmentBytes {
		end := min(s.filled+fillStep, o.SegmentBytes)
		if err := writeZeros(s.file, s.filled, end); err != nil {
			return err
		}
		if !o.NoSync {
			if err := s.file.Sync(); err != nil {
				return err
			}
		}
		s.filled = end
	}
	return nil
}

// discard closes and removes the file. If the removal fails, the next Open removes it.
func (s *spareFile) discard(o Options) {
	_ = s.file.Close()
	_ = o.FS.Remove(s.path)
}
