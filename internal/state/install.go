package state

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/datadir"
	"etcd.alt/internal/machine"
)

// ErrRestart is returned by Install if the new state does not fit into the memory beside the old one. The caller must close
// the state and the log, and write to neither. The next Open finishes the install.
var ErrRestart = errors.New("the keys of the snapshot do not fit into the memory beside the present keys")

// Install implements replica.State. Reads of the old state either complete, or get
// store.ErrReplaced. If Options.FitsInMemory is set, it may return ErrRestart.
func (s *State) Install(m *raftpb.SnapshotMetadata) (err error) {
	next, err := s.Data.Take(m.GetIndex(), m.GetTerm())
	if err != nil {
		return err
	}
	defer func() {
		if err != nil { // the files stay for the next start
			err = errors.Join(err, next.Store.Retire())
		}
	}()
	a, _, err := next.Store.Applied()
	if err != nil {
		return err
	}
	if err := s.checkLineage(next.Store, a.Revision); err != nil {
		return err
	}
	if err := s.checkMemory(next); err != nil {
		return err
	}
	// The kernel may still kill a member that has two indexes. Its next start must load only the new one. Otherwise
	// it would be killed again by each snapshot.
	var loaded *machine.Loaded
	old, err := s.Data.Switch(next, func() error {
		keys, err := s.loadKeys(context.Background(), next.Store, a.Revision)
		if err != nil {
			return fmt.Errorf("the keys of the snapshot at entry %d: %w", a.Index, err)
		}
		loaded, err = machine.Load(next.Store, keys)
		return err
	})
	if err != nil {
		return err
	}
	s.Machine.Replace(loaded)
	s.largest = machine.Largest{} // its result may keep the old state in memory
	s.Watch.Replaced()
	if s.options.Installed != nil {
		s.options.Installed(a.Index)
	}
	s.Data.Retire(old, s.options.Failed)
	return nil
}

// checkMemory returns nil if next may be loaded beside the present state. If it does not fit, checkMemory puts it in force
// for the next start, and returns ErrRestart.
func (s *State) checkMemory(next *datadir.Received) error {
	if v := s.View(); s.options.FitsInMemory == nil || v.Keys.InUse == 0 && v.Leases.Len() == 0 { // a restart would free nothing
		return nil
	}
	bytes, err := machine.LoadMemory(next.Store)
	if err != nil {
		return fmt.Errorf("the keys of the snapshot: %w", err)
	}
	if s.options.FitsInMemory(bytes) {
		return nil
	}
	if err := s.Data.SwitchAtStart(next); err != nil {
		return err
	}
	return fmt.Errorf("%w (they need about %d bytes)", ErrRestart, bytes)
}
