package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/hardlink"
)

// writeCategory names our writes in Pebble's disk statistics.
const writeCategory vfs.DiskWriteCategory = "raft-log"

// zeros is the source for filling segments.
var zeros [256 << 10]byte

// roll ends the active segment and begins the next one. The old one is complete on disk before
// the new one has its name. So a bad byte in any segment but the last is damage.
func (l *Log) roll() error {
	if err := l.Sync(); err != nil {
		return err
	}
	return l.begin(segmentHeader{
		id: l.header.id + 1, prev: l.last, hard: l.now.hard, beforeEnd: l.end, beforeSum: l.sum,
	})
}

// begin makes the segment that h describes, and continues in it. File, header and name are
// durable when it returns.
func (l *Log) begin(h segmentHeader) error {
	h.clusterID, h.memberID, h.salt = l.opts.ClusterID, l.opts.MemberID, l.opts.Salt
	s, err := l.spare.take(l.opts)
	if err != nil {
		return err
	}
	header := make([]byte, segmentHeaderSize)
	seed := h.encode(header)
	if _, err := s.file.WriteAt(header, 0); err != nil {
		s.discard(l.opts)
		return err
	}
	// After an error from here on, the contents of the disk are unknown.
	if err = l.sync(s.file); err == nil {
		err = l.opts.FS.Rename(s.path, l.path(h.id))
	}
	if err == nil {
		err = l.sync(l.dir)
	}
	if err != nil {
		_ = s.file.Close() // err is the cause
		return l.fail(err)
	}
	if l.active != nil {
		l.segments[len(l.segments)-1].size = l.end
		if !l.opts.NoSync { // a power cut could keep the mark, and lose the later segment
			markEnd(l.active, l.end, l.sum)
		}
		_ = l.active.Close() // synced, or not needed any more
	}
	l.segments = append(l.segments, segment{id: h.id, prev: h.prev})
	l.active, l.header, l.seed, l.sum, l.seq = s.file, h, seed, seed, 0
	l.end, l.synced, l.filled = segmentHeaderSize, segmentHeaderSize, max(segmentHeaderSize, s.filled)
	l.size = fileSize{}
	if !l.opts.NoSync {
		l.size = fileSize{written: l.filled, durable: l.filled}
	}
	l.last, l.now.hard = h.prev, h.hard
	if h.origin {
		l.floor, l.now.installing = h.prev.Index, false
	}
	l.durable = l.now
	return nil
}

// markEnd records in a segment that a later one is durable, so that a start notices the loss of the later one. end and sum
// belong to the last batch. The log is valid without the mark, so it is not synced, and an error is ignored.
func markEnd(segment vfs.File, end int64, sum uint32) { _, _ = segment.WriteAt(endMark(sum), end) }

// deleteOldest removes the first segment.
func (l *Log) deleteOldest() error {
	id := l.segments[0].id
	if err := l.opts.FS.Remove(l.path(id)); err != nil && !isNotExist(err) {
		return fmt.Errorf("wal: delete segment %d: %w", id, err)
	}
	return l.forgetOldest()
}

// retireOldest takes the first segment out of the log. If no other file is kept and the disk has room, the segment's
// file is renamed and kept for a later Prepare. Deleting it would block the caller and, on a file system mounted with
// discard, also delay the next sync.
func (l *Log) retireOldest() error {
	path := l.path(l.segments[0].id)
	if l.spare.hasRetired() || !l.opts.hasRoom() {
		return l.deleteOldest()
	}
	if info, err := l.opts.FS.Stat(path); err != nil || info.Size() > l.opts.SegmentBytes || hardlink.Shared(info) {
		return l.deleteOldest() // Prepare would leave old bytes after its zeros, or erase the segment of another log
	}
	retired := l.spare.newPath(l.opts)
	if err := l.opts.FS.Rename(path, retired); err != nil {
		return l.deleteOldest() // a new name may need space
	}
	// The new name must be durable before the first zero is written.
	if err := l.forgetOldest(); err != nil {
		return err
	}
	l.spare.keepRetired(retired)
	return nil
}

// forgetOldest is called when the name of the first segment is gone. It syncs the directory, so that no crash
// can leave a gap between segments.
func (l *Log) forgetOldest() error {
	l.segments = slices.Delete(l.segments, 0, 1)
	if err := l.sync(l.dir); err != nil {
		return l.fail(fmt.Errorf("wal: sync directory: %w", err))
	}
	return nil
}

func (l *Log) sync(f vfs.File) error {
	if l.opts.NoSync {
		return nil
	}
	return f.Sync()
}

func (l *Log) path(id uint64) string { return l.opts.FS.PathJoin(l.opts.Dir, segmentName(id)) }

func writeZeros(f vfs.File, from, to int64) error {
	for from < to {
		n := min(to-from, int64(len(zeros)))
		if _, err := f.WriteAt(zeros[:n], from); err != nil {
			return err
		}
		from += n
	}
	return nil
}

// listSegments returns the numbers of the segments in dir in ascending order, and the names of temporary files.
func listSegments(fs vfs.FS, dir string) (ids []uint64, temporary []string, err error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		if id, ok := segmentID(name); ok {
			ids = append(ids, id)
		} else if strings.HasSuffix(name, tempSuffix) {
			temporary = append(temporary, name)
		}
	}
	slices.Sort(ids)
	slices.Sort(temporary)
	return ids, temporary, nil
}

// removeTemporary removes all temporary files: unused spare files, and released segments that were kept for
// reuse.
func (l *Log) removeTemporary() error {
	_, names, err := listSegments(l.opts.FS, l.opts.Dir)
	if err != nil {
		return err
	}
	return removeFiles(l.opts.FS, l.opts.Dir, names)
}

// RemoveTemporary removes the temporary files of the log in dir, as Open does. The log must not be open. If dir has no log,
// RemoveTemporary does nothing.
func RemoveTemporary(fs vfs.FS, dir string) error {
	ids, names, err := listSegments(fs, dir)
	if len(ids) > 0 {
		err = removeFiles(fs, dir, names)
	}
	if err != nil && !isNotExist(err) {
		return fmt.Errorf("wal: remove temporary files: %w", err)
	}
	return nil
}

func removeFiles(fs vfs.FS, dir string, names []string) error {
	for _, name := range names {
		if err := fs.Remove(fs.PathJoin(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// makeDir makes the log's directory and its missing parents, each durable in its parent.
func makeDir(o Options) error {
	var parents []string // of directories that do not exist yet, innermost first
	for dir := o.Dir; ; dir = o.FS.PathDir(dir) {
		if _, err := o.FS.Stat(dir); err == nil {
			break
		} else if !isNotExist(err) {
			return err
		}
		parents = append(parents, o.FS.PathDir(dir))
	}
	if err := o.FS.MkdirAll(o.Dir, 0o700); err != nil {
		return err
	}
	for _, parent := range parents {
		if o.NoSync {
			break
		}
		dir, err := o.FS.OpenDir(parent)
		if err != nil {
			return err
		}
		err = dir.Sync()
		if err := errors.Join(err, dir.Close()); err != nil {
			return err
		}
	}
	return nil
}

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
