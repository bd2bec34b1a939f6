package state

import (
	"errors"
	"fmt"
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/auth"
	"etcd.alt/internal/backup"
	"etcd.alt/internal/member"
	"etcd.alt/internal/store"
	"etcd.alt/internal/upstream"
)

// OpenDatabase does the same as Open for a member that runs upstream's etcd of the version target, such as "3.6.0".
// It returns the state as a database in upstream's format, which the caller closes, and the members in the
// format of the snapshot's message.
func (s *State) OpenDatabase(m *raftpb.SnapshotMetadata, target string) (members []byte, database io.ReadCloser, err error) {
	from, err := s.Data.OpenCopy(m.GetIndex())
	if err != nil {
		return nil, nil, err
	}
	file, err := backup.NewFor(s.Data.CopyContext(), from, target)
	if err == nil {
		members, err = upstream.Members(file.Members())
	}
	if err != nil {
		return nil, nil, s.Data.CopyError(m.GetIndex(), errors.Join(err, from.Close()))
	}
	r, w := io.Pipe()
	d := &databaseReader{PipeReader: r, written: make(chan error, 1)}
	go func() { // ends when all is read or the reader is closed
		w.CloseWithError(s.Data.CopyError(m.GetIndex(), file.WriteDatabase(w)))
		d.written <- s.Data.CopyError(m.GetIndex(), from.Close())
	}()
	return members, d, nil
}

// databaseReader is a database that a goroutine writes while it is read.
type databaseReader struct {
	*io.PipeReader
	written chan error
}

// Close closes the pipe and waits for the writing goroutine.
func (d *databaseReader) Close() error { return errors.Join(d.PipeReader.Close(), <-d.written) }

// ReceiveDatabase does the same as Receive for a snapshot from a member that runs upstream's
// etcd.
func (s *State) ReceiveDatabase(m *raftpb.SnapshotMetadata, r io.Reader) error {
	return s.Data.ReceiveDatabase(m.GetIndex(), m.GetTerm(), r, func(path string, to *store.Store) error {
		file, err := backup.Open(s.options.Data.FS, path)
		if err != nil {
			return err
		}
		a, err := file.Convert(s.Data.CopyContext(), to, func(v *member.View) error {
			_, err := v.Follow(m.GetConfState())
			return err
		})
		if err := errors.Join(err, file.Close()); err != nil {
			return err
		}
		if a.Index != m.GetIndex() {
			return fmt.Errorf("the database ends at entry %d, and its message says %d", a.Index, m.GetIndex())
		}
		// The term in the database is that of its last entry. The term in the message takes
		// precedence.
		a.Term, a.ConfState = m.GetTerm(), m.GetConfState()
		users, err := auth.Load(to)
		if err != nil {
			return err
		}
		b := to.NewBatch()
		users.Inherit(b, s.View().Auth)
		b.SetApplied(a)
		return b.Commit()
	})
}
