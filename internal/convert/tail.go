package convert

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/version"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/member"
)

// The tail is the entries after the index of the database. The converted member applies them at its start. Upstream
// may have answered them already, so each must get the result that it had there.

// advice is how an operator empties the tail. Upstream 3.4 moves the index of its database only with a change of a key.
const advice = "start upstream's etcd once more, put or delete a key, and stop it with SIGTERM"

// checkTail returns an error if an entry of the tail could get another result. v and authEnabled are those of the database.
// checkTail sorts v.Members.
func checkTail(v *member.View, authEnabled bool, tail []*raftpb.Entry) error {
	// Members of 3.6 are converted one by one under load, and work together with this program anyway.
	older := v.Version < "3.6" // no older version has a minor number of two digits
	for _, e := range tail {
		var r etcdserverpb.InternalRaftRequest
		if e.GetType() != raftpb.EntryNormal || r.UnmarshalVTUnsafe(e.GetData()) != nil {
			continue
		}
		if hasPlainPassword(&r) {
			return fmt.Errorf("entry %d has a password without a hash, and is not in the database: %s", e.GetIndex(), advice)
		}
		authEnabled = authEnabled || r.AuthEnable != nil
		if older && (grantsEmptyRange(&r) || authEnabled && needsMorePermissions(&r)) {
			return fmt.Errorf("entry %d is not in the database, and this program checks it more strictly: %s", e.GetIndex(), advice)
		}
	}
	// The database orders its members by the hexadecimal text of their IDs.
	slices.SortFunc(v.Members, func(a, b member.Member) int { return cmp.Compare(a.ID, b.ID) })
	return checkChanges(v, tail)
}

// hasPlainPassword reports whether a request sets a password in the form of upstream 3.4, which a member cannot apply.
func hasPlainPassword(r *etcdserverpb.InternalRaftRequest) bool {
	add, change := r.GetAuthUserAdd(), r.GetAuthUserChangePassword()
	return add.GetPassword() != "" && add.GetHashedPassword() == "" && !add.GetOptions().GetNoPassword() ||
		change.GetPassword() != "" && change.GetHashedPassword() == ""
}

// grantsEmptyRange reports whether a request grants a permission that upstream 3.4 accepts and a member refuses.
func grantsEmptyRange(r *etcdserverpb.InternalRaftRequest) bool {
	p := r.GetAuthRoleGrantPermission().GetPerm()
	return p != nil && !auth.ValidRange(p.Key, p.RangeEnd)
}

// needsMorePermissions reports whether a member may deny a transaction that an older upstream has allowed. A member
// also checks the lease and the old record of a put, and inner transactions.
func needsMorePermissions(r *etcdserverpb.InternalRaftRequest) bool {
	ops := slices.Concat(r.GetTxn().GetSuccess(), r.GetTxn().GetFailure())
	return r.GetHeader().GetUsername() != auth.Root && slices.ContainsFunc(ops, func(op *etcdserverpb.RequestOp) bool {
		return op.GetRequestTxn() != nil || op.GetRequestPut().GetLease() != 0 || op.GetRequestPut().GetPrevKv()
	})
}

// checkChanges returns an error if configuration changes that the database already has would change its members
// again. Upstream 3.4 stores the members ahead of the index. So an addition that was refused for its peer URL would
// succeed if a later change has freed that URL.
func checkChanges(stored *member.View, tail []*raftpb.Entry) error {
	replayed := stored
	for _, e := range tail {
		c := &raftpb.ConfChange{}
		if e.GetType() != raftpb.EntryConfChange || proto.Unmarshal(e.GetData(), c) != nil {
			continue
		}
		if next, err := replayed.Decide(c, math.MaxInt); err == nil {
			replayed = next
		}
		if hasChange(stored, c) && !slices.EqualFunc(stored.Members, replayed.Members, samePeer) {
			return fmt.Errorf("the database has the member change of entry %d, but not those before it, which may have been refused: %s", e.GetIndex(), advice)
		}
	}
	return nil
}

// hasChange reports whether v shows the effect of a configuration change.
func hasChange(v *member.View, c *raftpb.ConfChange) bool {
	if c.GetType() == raftpb.ConfChangeRemoveNode {
		return v.IsRemoved(c.GetNodeId())
	}
	var changed member.Member
	stored, exists := v.Get(c.GetNodeId())
	if !exists || json.Unmarshal(c.GetContext(), &changed) != nil {
		return false
	}
	if len(changed.PeerURLs) == 0 { // a promotion
		return !stored.Learner
	}
	return samePeer(stored, changed)
}

func samePeer(a, b member.Member) bool { return a.ID == b.ID && slices.Equal(a.PeerURLs, b.PeerURLs) }

// tailForUpstream returns the entries that a member has not applied, in the form in which upstream's etcd of the version
// target may apply them. A killed member has such entries, and so has a leader that was stopped after its followers.
func tailForUpstream(tail []*raftpb.Entry, target string) ([]*raftpb.Entry, error) {
	tail = slices.Clone(tail)
	for i, e := range tail {
		var r etcdserverpb.InternalRaftRequest
		normal := e.GetType() == raftpb.EntryNormal && r.UnmarshalVT(e.GetData()) == nil
		// A leader proposes these without a client. All versions apply them.
		ofLeader := normal && (len(e.GetData()) == 0 || r.LeaseRevoke != nil || r.LeaseCheckpoint != nil)
		if !ofLeader && target != version.Storage {
			return nil, fmt.Errorf("entry %d is not applied, and may need version %s: start the member once more, with a quorum of its cluster, and stop it with SIGTERM",
				e.GetIndex(), version.Storage)
		}
		if !normal || r.LeaseCheckpoint == nil {
			continue
		}
		// After a checkpoint below the full TTL, upstream would renew the lease only to that TTL.
		for _, c := range r.LeaseCheckpoint.Checkpoints {
			c.Remaining_TTL = 0
		}
		data, err := r.MarshalVT()
		if err != nil {
			return nil, err
		}
		tail[i] = &raftpb.Entry{Type: e.Type, Term: e.Term, Index: e.Index, Data: data}
	}
	return tail, nil
}
