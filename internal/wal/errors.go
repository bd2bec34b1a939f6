package wal

import (
	"errors"
	"fmt"
)

// ErrNotEmpty is returned (wrapped) by Create for a directory that holds a log.
var ErrNotEmpty = errors.New("directory already holds a log")

// ErrNoLog is returned (wrapped) by Open for a directory that holds no segment.
var ErrNoLog = errors.New("directory holds no log")

// ErrLittleSpace is returned by Prepare if it needs a new file and the disk has no room: Options.LittleSpace
// returns true, or another segment would leave less than Options.KeepFree bytes free.
var ErrLittleSpace = errors.New("wal: too little space to prepare a segment")

// ErrClosed is returned by Append, Sync, Release and Reset after Close.
var ErrClosed = errors.New("wal: log is closed")

// CorruptError means that a log is damaged: bytes that were durable have changed, or a segment
// is missing. It is never returned for a torn tail.
type CorruptError struct {
	File   string // path of the segment
	Offset int64  // where the first bad batch or header begins
	Reason string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("wal: %s is damaged at offset %d: %s", e.File, e.Offset, e.Reason)
}

// IdentityError means that a log belongs to another cluster or another member.
type IdentityError struct {
	File                            string
	ClusterID, MemberID             uint64 // in the segment
	WantedClusterID, WantedMemberID uint64 // in Options
}

func (e *IdentityError) Error() string {
	return fmt.Sprintf("wal: %s belongs to cluster %x member %x, not to cluster %x member %x",
		e.File, e.ClusterID, e.MemberID, e.WantedClusterID, e.WantedMemberID)
}

// NewerFormatError means that a log was written by a later version of this program.
type NewerFormatError struct {
	File           string
	Version, Known uint32
}

func (e *NewerFormatError) Error() string {
	return fmt.Sprintf("wal: %s has format version %d, this program knows up to %d", e.File, e.Version, e.Known)
}
