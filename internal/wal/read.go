package wal

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
)

// Content describes a log that was read without being opened for writing. Its entries stay on disk; see EachEntry.
type Content struct {
	ClusterID, MemberID uint64            // the identity that the segments have
	Prev                Position          // the entry before the first
	Len                 int               // the number of entries
	HardState           *raftpb.HardState // in force; never nil
	Installing          *Installing       // an unfinished install; else nil
	Cut                 *TornTail         // a torn tail; else nil

	fs       vfs.FS
	dir      string
	segments []uint64
}

// Read checks the log in a directory. It changes nothing: a torn tail is left out of Content and stays on disk. Like
// Open, it returns an error for a damaged log. No other process may write the log while Read runs or the Content is in use.
func Read(fs vfs.FS, dir string) (*Content, error) {
	ids, _, err := listSegments(fs, dir)
	if err != nil && !isNotExist(err) {
		return nil, fmt.Errorf("wal: read %s: %w", dir, err)
	}
	if len(ids) == 0 {
		return nil, fmt.Errorf("wal: read %s: %w", dir, ErrNoLog)
	}
	c := &Content{fs: fs, dir: dir, segments: ids}
	r, err := c.walk(func(*raftpb.Entry) error { return nil })
	if err != nil {
		return nil, err
	}
	c.ClusterID, c.MemberID = r.log.opts.ClusterID, r.log.opts.MemberID
	c.Prev, c.Len = r.prev, int(r.visited)
	c.HardState, c.Installing, c.Cut = r.log.now.hard.message(), r.installing, r.cut
	return c, nil
}

// Beginning returns an index after which the log in o.Dir has all entries: Content.Prev is not above it. It is 0 if the directory has
// no segment. Beginning reads only the headers of the segments, and changes nothing.
// It returns an *IdentityError for the log of another member.
func Beginning(o Options) (index uint64, err error) {
	o = o.withDefaults()
	ids, _, err := listSegments(o.FS, o.Dir)
	if err != nil {
		return 0, fmt.Errorf("wal: read %s: %w", o.Dir, err)
	}
	for i, id := range ids {
		s := &scan{path: o.FS.PathJoin(o.Dir, segmentName(id))}
		if err := s.open(o, id, true); err != nil {
			return 0, err
		}
		_ = s.window.file.Close() // it was only read
		if err := s.checkIdentity(o); err != nil {
			return 0, err
		}
		if i == 0 || s.header.origin {
			index = s.header.prev.Index
		}
	}
	return index, nil
}

// EachEntry reads the log again, and calls visit for its entries, in order. It stops at the first error of visit, and
// returns it. visit may keep the entries. EachEntry itself holds only those that are not committed yet, because a later
// batch may replace them.
func (c *Content) EachEntry(visit func(*raftpb.Entry) error) error {
	_, err := c.walk(visit)
	return err
}

// walk passes all entries to visit, and returns the finished recovery.
func (c *Content) walk(visit func(*raftpb.Entry) error) (*recovery, error) {
	l := &Log{opts: Options{FS: c.fs, Dir: c.dir}.withDefaults()}
	r := &recovery{log: l, readOnly: true, visit: visit}
	if err := r.run(c.segments); err != nil {
		return nil, err
	}
	return r, r.visitUpTo(l.last.Index)
}

// visitUpTo passes the entries up to index to r.visit and drops them. Without r.visit it does nothing.
func (r *recovery) visitUpTo(index uint64) error {
	for r.visit != nil && len(r.entries) > 0 && r.entries[0].GetIndex() <= index {
		if err := r.visit(r.entries[0]); err != nil {
			return err
		}
		r.entries[0], r.entries = nil, r.entries[1:]
		r.visited++
	}
	return nil
}
