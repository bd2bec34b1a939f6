package state

import (
	"context"
	"errors"
	"io"
	"time"

	"etcd.alt/internal/backup"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/store"
)

// Backup is the state at one revision, as a snapshot file. It keeps a copy of the store
// until Close. Close must be called before the state is closed.
type Backup struct {
	file *backup.Snapshot
	copy *datadir.Copy
}

// Backup makes a verified copy of the store and prepares the file. If a file of the store is
// damaged, the error names it. If ctx ends during the verification, Backup returns its cause.
func (s *State) Backup(ctx context.Context) (*Backup, error) {
	c, err := s.Data.Copy(ctx)
	for errors.Is(err, store.ErrReplaced) { // a snapshot of the leader has replaced the store
		c, err = s.Data.Copy(ctx)
	}
	if err != nil {
		return nil, err
	}
	var rest func()
	if s.options.PaceBackup != nil {
		rest = s.options.PaceBackup()
	}
	file, err := backup.NewPaced(s.Data.CopyContext(), c.Store, rest)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return &Backup{file, c}, nil
}

// Bytes returns the size of the file.
func (b *Backup) Bytes() int64 { return b.file.Bytes() }

// Version returns the storage version in the file.
func (b *Backup) Version() string { return b.file.Version() }

// Position returns the last entry that is in the file, and its revision.
func (b *Backup) Position() (index uint64, revision int64) {
	return b.copy.Applied.Index, b.copy.Applied.Revision
}

// Age returns the time since the state was copied.
func (b *Backup) Age() time.Duration { return b.copy.Age() }

// WriteTo writes the file to w.
func (b *Backup) WriteTo(w io.Writer) (int64, error) { return b.file.WriteTo(w) }

// Close deletes the copy of the store. It returns an error if a read has found damage, but not if the deletion must be retried.
func (b *Backup) Close() error { return b.copy.Release() }
