package state

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/member"
	"etcd.alt/internal/wal"
)

// ForceNewCluster makes this member the only one of its cluster, for the case that a majority is
// lost permanently. It keeps all entries of the log: the commit index on disk lags, so any of them
// may have been acknowledged. It appends entries that make this member a voter and remove all
// others, and marks the whole log as committed. If this member is already the only one, and a
// voter, it changes nothing. It must be called once, before the raft node is made. The other
// members must never be started with their data again. It returns the removed members.
func (s *State) ForceNewCluster() (gone []member.Member, err error) {
	r, self := s.Data.Recovered, s.Data.Identity.MemberID
	commit, kept := r.Prev.Index+uint64(len(r.Entries)), r.Entries
	members, undecided, err := s.LoggedMembers()
	if err != nil {
		return nil, err
	}
	own, ok := members.Get(self)
	switch {
	case !ok && members.IsRemoved(self):
		return nil, fmt.Errorf("member %x was removed from its cluster: use a remaining member or a backup", self)
	case !ok:
		return nil, fmt.Errorf("member %x has not received the data of its cluster: use another member or a backup", self)
	}
	var changes []*raftpb.ConfChange
	if own.Learner {
		promote, err := member.Promote(self)
		if err != nil {
			return nil, err
		}
		changes = append(changes, promote)
	}
	for _, m := range members.Members {
		if m.ID != self {
			gone = append(gone, m)
			changes = append(changes, member.Remove(m.ID))
		}
	}
	if len(changes) == 0 && !undecided { // the removal of the last other voter may lack its commit
		return nil, nil
	}
	term := max(r.HardState.GetTerm(), 1)
	entries := make([]*raftpb.Entry, len(changes))
	for i, c := range changes {
		data, err := proto.Marshal(c)
		if err != nil {
			return nil, err
		}
		entries[i] = &raftpb.Entry{
			Type: raftpb.EntryConfChange.Enum(), Term: new(term), Index: new(commit + uint64(i) + 1), Data: data,
		}
	}
	hard := &raftpb.HardState{Term: new(term), Vote: r.HardState.Vote, Commit: new(commit + uint64(len(entries)))}
	if err := s.Data.Log.Append(wal.Batch{Entries: entries, HardState: hard}); err != nil {
		return nil, err
	}
	if err := s.Data.Log.Sync(); err != nil {
		return nil, err
	}
	r.Entries, r.HardState = append(kept[:len(kept):len(kept)], entries...), hard
	return gone, nil
}

// LoggedMembers returns the members after all entries of the log, which may be far ahead of the store after a kill.
// undecided means that the last change is not known to be committed. It must be called before the raft node is made.
func (s *State) LoggedMembers() (members *member.View, undecided bool, err error) {
	r := s.Data.Recovered
	members = s.View().Members
	for _, e := range r.Entries[s.Data.Applied.Index-r.Prev.Index:] {
		if e.GetType() == raftpb.EntryConfChange {
			undecided = e.GetIndex() > r.HardState.GetCommit()
			if members, _, err = members.Change(e.GetData(), s.options.Machine.MaxLearners); members == nil {
				return nil, false, fmt.Errorf("entry %d: %w", e.GetIndex(), err)
			}
		}
	}
	return members, undecided, nil
}
