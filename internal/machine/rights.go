package machine

import (
	"slices"
	"strings"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/lease"
)

// These functions check the permissions for a request, operation by operation. The member that receives a request calls
// them with its own view. When the entry is applied, all members call them with the same replicated state, and that
// result is authoritative.

// Leases has the keys of leases. lease.View and lease.State implement it.
type Leases interface {
	Get(id int64) (lease.Lease, bool)
	KeyFrom(id int64, from string) (key string, ok bool)
}

// Rights checks the permissions of a subject.
type Rights struct {
	Auth    *auth.View
	Leases  Leases
	Subject auth.Subject
	// Known has the subject's permissions in Auth if they were looked up already; otherwise
	// nil.
	Known *auth.Rights

	leases []int64 // leases that have already passed the check for write permission
}

// forbidden returns the reason to refuse a request, or nil. Requests without a case here are checked only before
// they are proposed.
func (m *Machine) forbidden(r *etcdserverpb.InternalRaftRequest) error {
	users := m.auth.View()
	if !users.Enabled {
		return nil
	}
	by := m.judge(users, auth.Subject{User: r.Header.GetUsername(), Revision: r.Header.GetAuthRevision()})
	switch {
	case r.Put != nil:
		return by.Put(r.Put)
	case r.DeleteRange != nil:
		return by.DeleteRange(r.DeleteRange)
	case r.Txn != nil:
		return by.Txn(r.Txn)
	case r.Range != nil:
		return by.Range(r.Range)
	case r.LeaseRevoke != nil:
		return by.Lease(auth.Write, r.LeaseRevoke.ID)
	case r.AuthEnable != nil, r.AuthDisable != nil, r.AuthUserAdd != nil, r.AuthUserDelete != nil, r.AuthUserChangePassword != nil,
		r.AuthUserGrantRole != nil, r.AuthUserRevokeRole != nil, r.AuthUserList != nil, r.AuthRoleList != nil, r.AuthRoleAdd != nil,
		r.AuthRoleDelete != nil, r.AuthRoleGrantPermission != nil, r.AuthRoleRevokePermission != nil:
		return by.Root()
	case r.AuthUserGet != nil:
		return users.CheckSelf(by.Subject, r.AuthUserGet.Name)
	case r.AuthRoleGet != nil:
		return users.CheckHolder(by.Subject, r.AuthRoleGet.Role)
	}
	return nil
}

// judge returns the Rights of a subject. They are valid until the next request. The permissions
// of the last user are kept, because a user often has many entries in a row.
func (m *Machine) judge(users *auth.View, by auth.Subject) *Rights {
	j := &m.judged
	if j.by.Auth != users || j.user != by.User {
		j.user, j.rights = strings.Clone(by.User), users.Rights(by.User)
	}
	j.by = Rights{Auth: users, Leases: m.leases, Subject: by, leases: j.by.leases[:0]}
	if by.Revision >= users.Revision && j.rights != nil {
		j.by.Known = j.rights // the subject needs no other check
	}
	return &j.by
}

// judged has the state and the user of the last check.
type judged struct {
	user   string
	rights *auth.Rights // nil: there is no such user
	by     Rights
}

// Root checks that the subject has the role root.
func (by *Rights) Root() error { return by.Auth.CheckRoot(by.Subject) }

// Keys checks a right to a range of keys; see auth.View.Check.
func (by *Rights) Keys(right auth.Right, key, end []byte) error {
	if by.Known != nil {
		if by.Known.May(right, key, end) {
			return nil
		}
		return errs.PermissionDenied
	}
	return by.Auth.Check(by.Subject, right, key, end)
}

// Range checks a range: it needs the permission to read it.
func (by *Rights) Range(r *etcdserverpb.RangeRequest) error {
	return by.Keys(auth.Read, r.Key, r.RangeEnd)
}

// Put checks a put. It needs the permission to write the key, to write all other keys of its
// lease, because they expire together, and to read the key if it returns the old record.
func (by *Rights) Put(r *etcdserverpb.PutRequest) error {
	if err := by.Keys(auth.Write, r.Key, nil); err != nil {
		return err
	}
	if err := by.Lease(auth.Write, r.Lease); err != nil {
		return err
	}
	if r.PrevKv {
		return by.Keys(auth.Read, r.Key, nil)
	}
	return nil
}

// DeleteRange checks a delete. It needs the permission to write the range, and to read it if it
// returns the old records.
func (by *Rights) DeleteRange(r *etcdserverpb.DeleteRangeRequest) error {
	if err := by.Keys(auth.Write, r.Key, r.RangeEnd); err != nil {
		return err
	}
	if r.PrevKv {
		return by.Keys(auth.Read, r.Key, r.RangeEnd)
	}
	return nil
}

// Lease checks a request that concerns a lease with all its keys. It needs the permission for each of these keys,
// or the role root. A lease that does not exist needs no permission.
func (by *Rights) Lease(right auth.Right, id int64) error {
	if id == 0 {
		return nil
	}
	if _, ok := by.Leases.Get(id); !ok || by.Root() == nil {
		return nil
	}
	if right == auth.Write && slices.Contains(by.leases, id) {
		return nil
	}
	if err := by.keysOfLease(right, id); err != nil {
		return err
	}
	if right == auth.Write {
		by.leases = append(by.leases, id)
	}
	return nil
}

// keysOfLease checks a right to each key of a lease. It skips the keys that have the same permission as the one
// before, so its time depends on the permissions of the user, not on the number of keys.
func (by *Rights) keysOfLease(right auth.Right, id int64) error {
	for key, ok := by.Leases.KeyFrom(id, ""); ok; {
		if err := by.Keys(right, []byte(key), nil); err != nil {
			return err
		}
		end, ends := by.Auth.Rights(by.Subject.User).End(right, []byte(key))
		if !ends {
			break
		}
		key, ok = by.Leases.KeyFrom(id, string(end))
	}
	return nil
}

// Txn checks a transaction. It needs the permission to read the compared keys, and the
// permissions for the operations of both branches, at any depth.
func (by *Rights) Txn(r *etcdserverpb.TxnRequest) error {
	for _, c := range r.Compare {
		if err := by.Keys(auth.Read, c.Key, c.RangeEnd); err != nil {
			return err
		}
	}
	for _, branch := range [][]*etcdserverpb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			if err := by.operation(op); err != nil {
				return err
			}
		}
	}
	return nil
}

func (by *Rights) operation(op *etcdserverpb.RequestOp) error {
	switch op := op.GetRequest().(type) {
	case *etcdserverpb.RequestOp_RequestRange:
		return by.Range(op.RequestRange)
	case *etcdserverpb.RequestOp_RequestPut:
		return by.Put(op.RequestPut)
	case *etcdserverpb.RequestOp_RequestDeleteRange:
		// In a transaction, the permission to read is checked first. This order has never
		// changed.
		r := op.RequestDeleteRange
		if r.PrevKv {
			if err := by.Keys(auth.Read, r.Key, r.RangeEnd); err != nil {
				return err
			}
		}
		return by.Keys(auth.Write, r.Key, r.RangeEnd)
	case *etcdserverpb.RequestOp_RequestTxn:
		return by.Txn(op.RequestTxn)
	}
	return nil // an empty operation has no effect
}
