package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/archive"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/member"
	"etcd.alt/internal/peer"
	"etcd.alt/internal/state"
	"etcd.alt/internal/store"
)

const (
	// repairTimeout is how long fetchState retries if no other member sends its state.
	repairTimeout = 30 * time.Second
	repairPause   = time.Second
)

// repair replaces the state of this member with that of another one, if the alarm CORRUPT is raised for this member and
// --repair-corruption is set without --force-new-cluster. It is called after the state was opened with o, and before raft starts.
// datadir.Data.Replace describes which data stays.
func (m *Member) repair(ctx context.Context, o state.Options) error {
	id := hex(m.state.Data.Identity.MemberID)
	raised, err := alarmedAt(m.state, m.state.Data.Identity.MemberID)
	switch {
	case err != nil:
		return errors.Join(err, m.state.Data.Log.Close())
	case raised == 0:
		return nil
	case m.config.ForceNewCluster:
		m.logger.Warn("--force-new-cluster keeps the state of this member, although it has the alarm CORRUPT: if that state is right, run `etcdctl alarm disarm`", zap.String("member-id", id))
		return nil
	case !m.config.RepairCorruption:
		m.logger.Warn("the alarm CORRUPT is raised for this member: start it with --repair-corruption to replace its state by that of another member", zap.String("member-id", id))
		return nil
	}
	m.logger.Warn("--repair-corruption: replacing the state of this member", zap.String("member-id", id))
	if err := m.fetchState(ctx); err != nil {
		return fmt.Errorf("--repair-corruption: %w", errors.Join(err, m.state.Data.Log.Close()))
	}
	err = errors.Join(m.state.Data.Log.Close(), m.state.Close())
	if m.state = nil; err != nil {
		return err
	}
	m.repaired = true
	m.state, err = state.OpenContext(ctx, o)
	return err
}

// alarmedAt returns an index from which a member has the alarm CORRUPT up to the end of the log, or 0 if it has none at the end.
// It takes into account the log entries that are not applied yet.
func alarmedAt(s *state.State, id uint64) (index uint64, err error) {
	d := s.Data
	if accused(s.View().Members, id) {
		index = d.Applied.Index
	}
	for _, e := range d.Recovered.Entries[d.Applied.Index-d.Recovered.Prev.Index:] {
		if e.GetType() != raftpb.EntryNormal || machine.IsOfEtcd2(e.GetData()) {
			continue
		}
		var r etcdserverpb.InternalRaftRequest
		if err := r.UnmarshalVT(e.GetData()); err != nil {
			return 0, fmt.Errorf("entry %d: %w", e.GetIndex(), err)
		}
		if a := r.Alarm; a != nil && a.MemberID == id && a.Alarm == etcdserverpb.AlarmType_CORRUPT && a.Action != etcdserverpb.AlarmRequest_GET {
			if index = 0; a.Action == etcdserverpb.AlarmRequest_ACTIVATE {
				index = e.GetIndex()
			}
		}
	}
	return index, nil
}

// fetchState replaces the store by that of another member.
func (m *Member) fetchState(ctx context.Context) error {
	dial, err := m.config.peerClientTLS(m.logger.Named("peer-tls"))
	if err != nil {
		return err
	}
	members, _, err := m.state.LoggedMembers()
	if err != nil {
		return err
	}
	d := m.state.Data
	client := peer.NewClient(peer.ClientConfig{TLS: dial, DialTimeout: m.config.peerDialTimeout(), ClusterID: d.Identity.ClusterID, LocalAddr: m.dialFrom(members)})
	defer client.Close()
	for until := time.Now().Add(repairTimeout); ; {
		why := []error{errors.New("no other member has sent its state; if `etcdctl alarm list` no longer has the alarm, start without this flag")}
		for _, one := range members.Members {
			if one.ID == d.Identity.MemberID {
				continue
			}
			for _, url := range one.PeerURLs {
				at, err := m.receiveState(ctx, client, one.ID, url)
				if err == nil {
					m.logger.Info("received the state of another member", zap.String("peer-id", hex(one.ID)), zap.Uint64("index", at.GetIndex()))
					if err := archive.NoteRepair(datadir.Private(m.fs), m.config.directory()); err != nil {
						return err
					}
					return d.Replace(at.GetIndex(), at.GetTerm())
				}
				why = append(why, fmt.Errorf("%s: %w", url, err))
			}
		}
		if time.Now().After(until) {
			return errors.Join(why...)
		}
		select {
		case <-time.After(repairPause):
		case <-ctx.Done():
			return errors.Join(append(why, ctx.Err())...)
		}
	}
}

// receiveState stores the state of member id. A member with the alarm CORRUPT sends no state, unless it has not applied that alarm yet.
// So receiveState refuses a state from before the alarm.
func (m *Member) receiveState(ctx context.Context, client *peer.Client, id uint64, url string) (*raftpb.SnapshotMetadata, error) {
	alarmed, err := alarmedAt(m.state, id)
	if err != nil {
		return nil, err
	}
	// A paused member accepts the connection, and a copy may take minutes before its first byte.
	asking, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if _, err := client.ServerVersion(asking, url); err != nil {
		return nil, err
	}
	at, content, err := client.State(ctx, url, m.state.Data.Identity.MemberID)
	if err != nil {
		return nil, err
	}
	if at.GetIndex() < alarmed {
		m.logger.Warn("refused the state of another member", zap.String("peer-id", hex(id)), zap.Uint64("index", at.GetIndex()), zap.Uint64("alarm-index", alarmed))
		return nil, errors.Join(fmt.Errorf("the member has the alarm CORRUPT at entry %d, and its state ends at entry %d", alarmed, at.GetIndex()), content.Close())
	}
	return at, errors.Join(m.state.Data.ReceiveReplacement(at.GetIndex(), at.GetTerm(), content), content.Close())
}

// confirmRepair compares the hash of a repaired state with those of the other members. It fails if this member is
// again suspected of corruption. Otherwise it disarms the alarm, but only if another member has the same hash.
func (m *Member) confirmRepair(ctx context.Context) error {
	if !m.repaired {
		return nil
	}
	self := m.state.Data.Identity.MemberID
	own, others, err := m.compareHashes(ctx, 0)
	switch {
	case err != nil:
		return fmt.Errorf("--repair-corruption: %w", err)
	case slices.Contains(suspects(self, own.Hash, others), self):
		return fmt.Errorf("--repair-corruption: member %x %w at revision %d again: remove it, and add it anew without data", self, ErrCorrupt, own.Revision)
	case !slices.ContainsFunc(others, func(o otherHash) bool { return o.known && o.hash == own.Hash }):
		m.logger.Warn("the repaired state cannot be compared with another member: the alarm CORRUPT stays", zap.String("member-id", hex(self)))
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, hashTimeout)
	defer cancel()
	if err := m.disarm(ctx, member.Alarm{MemberID: self, Type: etcdserverpb.AlarmType_CORRUPT}); err != nil {
		return fmt.Errorf("--repair-corruption: disarm the alarm CORRUPT: %w", err)
	}
	m.logger.Info("the state of this member was repaired; the alarm CORRUPT is disarmed for it", zap.String("member-id", hex(self)), zap.Int64("revision", own.Revision))
	return nil
}

// disarm removes an alarm. It repeats a failed proposal until ctx ends.
func (m *Member) disarm(ctx context.Context, alarm member.Alarm) error {
	for {
		err := m.proposeAlarm(ctx, etcdserverpb.AlarmRequest_DEACTIVATE, alarm)
		if err == nil || errors.Is(err, errs.Stopped) || !pause(ctx) {
			return err
		}
		if !slices.Contains(m.state.View().Members.Alarms, alarm) {
			return nil // the proposal was applied after its timeout
		}
	}
}

// serveState returns a copy of the state for a member that has the alarm CORRUPT. It fails if this member has
// that alarm too, or if another copy is being sent.
func (p *peers) serveState(_ context.Context, from uint64) (*raftpb.SnapshotMetadata, io.ReadCloser, error) {
	if members := p.m.state.View().Members; !accused(members, from) || accused(members, p.m.state.Data.Identity.MemberID) {
		return nil, nil, peer.ErrNotCorrupt
	}
	if !p.copying.CompareAndSwap(false, true) {
		return nil, nil, errors.New("another copy is being sent")
	}
	a, content, err := p.m.state.Send()
	for errors.Is(err, store.ErrReplaced) { // a snapshot of the leader has replaced the store
		a, content, err = p.m.state.Send()
	}
	if err != nil {
		p.copying.Store(false)
		p.m.logger.Error("failed to copy the state for a corrupt member", zap.String("peer-id", hex(from)), zap.Error(err))
		return nil, nil, err
	}
	p.m.logger.Info("sending the state to a corrupt member", zap.String("peer-id", hex(from)), zap.Uint64("index", a.Index))
	return &raftpb.SnapshotMetadata{Index: new(a.Index), Term: new(a.Term)}, &copied{content, p}, nil
}

// copied is a copy of the state that is being sent. Closing it allows the next copy.
type copied struct {
	io.ReadCloser
	p *peers
}

func (c *copied) Close() error {
	defer c.p.copying.Store(false)
	return c.ReadCloser.Close()
}
