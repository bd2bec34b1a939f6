package machine

import "etcd.alt/api/etcdserverpb"

// Kind is the kind of a request.
type Kind int

// The kinds of request that this version applies.
const (
	ClusterVersionSet Kind = iota
	ClusterMemberAttrSet
	DowngradeInfoSet
	DowngradeVersionTest
	Range
	Put
	DeleteRange
	Txn
	Compaction
	Alarm
	LeaseGrant
	LeaseRevoke
	LeaseCheckpoint
	AuthEnable
	AuthDisable
	Authenticate
	AuthStatus
	AuthUserAdd
	AuthUserDelete
	AuthUserGet
	AuthUserChangePassword
	AuthUserGrantRole
	AuthUserRevokeRole
	AuthUserList
	AuthRoleList
	AuthRoleAdd
	AuthRoleDelete
	AuthRoleGet
	AuthRoleGrantPermission
	AuthRoleRevokePermission
	// Kinds is the number of kinds.
	Kinds
)

// KindOf returns the kind of a request that was applied.
func KindOf(r *etcdserverpb.InternalRaftRequest) Kind {
	switch {
	case r.Put != nil:
		return Put
	case r.Txn != nil:
		return Txn
	case r.DeleteRange != nil:
		return DeleteRange
	case r.Range != nil:
		return Range
	case r.Compaction != nil:
		return Compaction
	case r.Alarm != nil:
		return Alarm
	case r.LeaseGrant != nil:
		return LeaseGrant
	case r.LeaseRevoke != nil:
		return LeaseRevoke
	case r.LeaseCheckpoint != nil:
		return LeaseCheckpoint
	case r.ClusterVersionSet != nil:
		return ClusterVersionSet
	case r.DowngradeInfoSet != nil:
		return DowngradeInfoSet
	case r.DowngradeVersionTest != nil:
		return DowngradeVersionTest
	case r.ClusterMemberAttrSet != nil:
		return ClusterMemberAttrSet
	}
	return kindOfAuth(r)
}

// String returns the name of the field that a request of this kind has in a log entry.
func (k Kind) String() string {
	return [Kinds]string{
		"ClusterVersionSet", "ClusterMemberAttrSet", "DowngradeInfoSet", "DowngradeVersionTest",
		"Range", "Put", "DeleteRange", "Txn", "Compaction", "Alarm", "LeaseGrant", "LeaseRevoke", "LeaseCheckpoint",
		"AuthEnable", "AuthDisable", "Authenticate", "AuthStatus",
		"AuthUserAdd", "AuthUserDelete", "AuthUserGet", "AuthUserChangePassword", "AuthUserGrantRole", "AuthUserRevokeRole", "AuthUserList",
		"AuthRoleList", "AuthRoleAdd", "AuthRoleDelete", "AuthRoleGet", "AuthRoleGrantPermission", "AuthRoleRevokePermission",
	}[k]
}

// Tally counts the work since the last TakeTally. It never affects the result of applying an entry.
type Tally struct {
	// Done counts the requests that succeeded, and Refused those that returned an error, by Kind. A request that
	// was refused with errs.NoSpace may have changed the state.
	Done, Refused [Kinds]uint64
	// Ranges, Puts and Deletes count operations, including those in transactions. Txns counts the transactions with
	// more than one operation. A delete is one operation for any number of keys.
	Ranges, Puts, Deletes, Txns uint64
	// PutBytes is the size of the written keys and values.
	PutBytes uint64
	// SweptRecords counts the records that sweeps have deleted. SweptCompactions counts the
	// compactions that are swept completely.
	SweptRecords, SweptCompactions uint64
}

// operations returns the number of operations.
func (t *Tally) operations() uint64 { return t.Ranges + t.Puts + t.Deletes }

// note counts a request that was applied.
func (t *Tally) note(k Kind, err error) {
	if err != nil {
		t.Refused[k]++
	} else {
		t.Done[k]++
	}
}

// TakeTally returns the counters and resets them. Only the goroutine that calls Apply and Sweep
// may call it.
func (m *Machine) TakeTally() Tally {
	t := m.tally
	m.tally = Tally{}
	return t
}
