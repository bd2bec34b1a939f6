package wal

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Content is a log that was read without being opened for writing.
type Content struct {
	// ClusterID and MemberID are the identity that the segments have.
	ClusterID, MemberID uint64
	Recovered
}

// Read reads the log in a directory. It changes nothing: a torn tail is left out of Content and stays on disk. Like
// Open, it returns an error for a damaged log. No other process may write the log meanwhile.
func Read(fs vfs.FS, dir string) (*Content, error) {
	ids, _, err := listSegments(fs, dir)
	if err != nil && !isNotExist(err) {
		return nil, fmt.Errorf("wal: read %s: %w", dir, err)
	}
	if len(ids) == 0 {
		return nil, fmt.Errorf("wal: read %s: %w", dir, ErrNoLog)
	}
	l := &Log{opts: Options{FS: fs, Dir: dir}.withDefaults()}
	r := &recovery{log: l, readOnly: true}
	if err := r.run(ids); err != nil {
		return nil, err
	}
	return &Content{ClusterID: l.opts.ClusterID, MemberID: l.opts.MemberID, Recovered: *r.recovered()}, nil
}
