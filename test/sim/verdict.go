package sim

import (
	"errors"
	"fmt"
	"slices"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/machine"
	"etcd.alt/test/sim/policy"
)

// Checks of permissions: each answer and each refusal must follow from the policy at that
// point.

// denials has the possible errors of an access check.
var denials = []error{errs.UserEmpty, errs.AuthOldRevision, errs.PermissionDenied, errs.UserNotFound}

// isDenial reports whether an error may come from an access check.
func isDenial(err error) bool { return slices.Contains(denials, err) }

// attached returns the keys of a lease, and whether the lease exists.
func (m *Model) attached(id int64) ([]string, bool) {
	_, there := m.Leases[id]
	return m.On(id), there
}

// usersAt returns the policy after an applied entry.
func (m *Model) usersAt(index uint64) *policy.State {
	if index == 0 {
		return m.nobody
	}
	return m.entries[index-1].users
}

// judge returns the correct result of an access check for a user's request.
func (m *Model) judge(users *policy.State, user string, r *etcdserverpb.InternalRaftRequest) error {
	_, known := users.Users[user]
	switch {
	case !users.Enabled:
		return nil
	case r.Compaction != nil: // it needs the role root
		r = &etcdserverpb.InternalRaftRequest{AuthEnable: &etcdserverpb.AuthEnableRequest{}}
	case isAdministration(r):
	case user == "":
		return errs.UserEmpty
	case !known:
		return errs.PermissionDenied
	}
	header := r.Header
	defer func() { r.Header = header }()
	r.Header = &etcdserverpb.RequestHeader{Username: user, AuthRevision: users.Revision}
	return users.Verdict(r, m.attached)
}

// checkDoor compares the first access check with the policy, if the member has applied
// everything.
func (c *Cluster) checkDoor(h *host, v *machine.View, op *operation, r *etcdserverpb.InternalRaftRequest, err error) {
	if v.Applied != c.model.Index {
		return
	}
	if op.ask.kind == renew { // it needs the same permission as a revocation
		r = &etcdserverpb.InternalRaftRequest{LeaseRevoke: &etcdserverpb.LeaseRevokeRequest{ID: op.ask.lease}}
	}
	if due := c.model.judge(c.model.users, op.user, r); err != due {
		c.fail(fmt.Errorf("host %d judges operation %d (%v) of %q at entry %d: %v, and it should be: %v; %v", h.id, op.id, op.ask, op.user, v.Applied, err, due, c.model.users))
	}
}

// checkVerdict compares the result of a proposed request with the policy at its entry.
func (c *Cluster) checkVerdict(h *host, op *operation, err error) {
	var known *errs.Error
	if err != nil && !errors.As(err, &known) || op.ask.kind.reads() {
		return
	}
	for _, unknown := range []error{errs.Timeout, errs.Stopped, errs.ProposalDropped, errs.TooManyRequests} {
		if errors.Is(err, unknown) {
			return
		}
	}
	index := c.model.byID[op.id]
	if index == 0 || index <= op.ruled {
		c.fail(fmt.Errorf("host %d answers operation %d (%v): %v, and it stands at entry %d; what was answered before is at %d", h.id, op.id, op.ask, err, index, op.ruled))
		return
	}
	e := &c.model.entries[index-1]
	if isDenial(e.due) {
		c.out.Users.Denied++
	}
	due := e.due
	if op.ask.kind != administer && due == nil && !isDenial(err) {
		return // access was granted; other checks cover the result
	}
	if err != due {
		c.fail(fmt.Errorf("host %d answers operation %d (%v) of %q at entry %d: %v, and what is due: %v; %v", h.id, op.id, op.ask, op.user, index, err, due, c.model.usersAt(index-1)))
	}
}

// checkRead compares the access check of a read with the policy in its view. Unless the read is
// serializable, the view must not be older than earlier answers.
func (c *Cluster) checkRead(h *host, v *machine.View, op *operation, err error) {
	users := c.model.usersAt(v.Applied)
	r := &etcdserverpb.InternalRaftRequest{Range: op.ask.rangeRequest()}
	if due := c.model.judge(users, op.user, r); err != due {
		c.fail(fmt.Errorf("host %d judges operation %d (%v) of %q at entry %d: %v, and it should be: %v; %v", h.id, op.id, op.ask, op.user, v.Applied, err, due, users))
	}
	if op.ask.kind != stale && (v.Applied < op.ruled || v.Keys.Revision < op.atLeast) {
		c.fail(fmt.Errorf("host %d judges operation %d (%v) of %q at entry %d, revision %d, and a change of users at entry %d and revision %d had been acknowledged", h.id, op.id, op.ask, op.user, v.Applied, v.Keys.Revision, op.ruled, op.atLeast))
	}
	if err != nil {
		c.out.Users.Unread++
	}
	if users != c.model.users {
		c.out.Users.Lagging++
	}
}

// checkUsers compares a member's users and roles with the model at the same entry, and checks
// that they were announced before their publication.
func (c *Cluster) checkUsers(h *host) {
	v := h.machine.View()
	users := c.model.usersAt(v.Applied)
	if v.Auth != h.announced {
		c.fail(fmt.Errorf("host %d publishes users at entry %d that were not announced", h.id, v.Applied))
	}
	if h.compared.view == v.Auth && h.compared.state == users {
		return
	}
	if before := h.compared.view; before != nil {
		if err := h.compared.state.Differs(before); err != nil {
			c.fail(fmt.Errorf("host %d: a view that was published has changed: %w", h.id, err))
		}
	}
	h.compared.view, h.compared.state = v.Auth, users
	if err := users.Differs(v.Auth); err != nil {
		c.fail(fmt.Errorf("host %d, after entry %d: %w", h.id, v.Applied, err))
	}
}

// announce is called with each new auth state before its publication.
func (h *host) announce(v *auth.View) {
	if h.up && h.machine.View().Auth == v {
		h.c.fail(fmt.Errorf("host %d announces users that are published", h.id))
	}
	h.announced = v
	h.recheck(v)
}

// isAdministration reports whether a request changes users or roles.
func isAdministration(r *etcdserverpb.InternalRaftRequest) bool {
	return r.AuthEnable != nil || r.AuthDisable != nil || r.AuthUserAdd != nil || r.AuthUserDelete != nil || r.AuthUserChangePassword != nil ||
		r.AuthUserGrantRole != nil || r.AuthUserRevokeRole != nil || r.AuthRoleAdd != nil || r.AuthRoleDelete != nil ||
		r.AuthRoleGrantPermission != nil || r.AuthRoleRevokePermission != nil
}
