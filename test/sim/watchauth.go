package sim

import (
	"fmt"

	"etcd.alt/api/authpb"
	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/watch"
)

// In clusters with users, each listener has a user. When a permission is revoked, the watches
// that need it must end before they get any later event.

// as returns a random user for a listener, often root.
func (l *listener) as() string {
	if !hasUsers(l.c.seed) {
		return ""
	}
	return userNames[max(0, l.c.dice.IntN(len(userNames)+1)-1)]
}

// mayWatch returns the reason why the stream's user may not watch keys in an auth state, or nil.
// A deleted user has no permissions, even if a new one has the same name.
func (n *watchStream) mayWatch(users *auth.View, key, end []byte) error {
	if !users.Enabled {
		return nil
	}
	u, there := users.User(n.user)
	switch {
	case !there, n.made != 0 && n.made != u.Made:
		return errs.PermissionDenied
	case len(key) == 0:
		key = []byte{0}
	}
	n.made = u.Made
	return users.Check(auth.Subject{User: n.user, Revision: users.Revision}, auth.Read, key, end)
}

// admit creates a watch if the stream's user has permission.
func (n *watchStream) admit(w *watching, r watch.Request) {
	if n.mayWatch(n.h.announced, r.Key, r.End) == nil {
		n.stream.Create(r)
		return
	}
	w.denied = true
	n.stream.Refuse(errs.PermissionDenied.Error())
}

// recheck cancels the watches on a host that an auth state does not allow.
func (h *host) recheck(users *auth.View) {
	if !users.Enabled {
		return
	}
	for _, l := range h.c.listeners {
		n := l.stream
		if n == nil || n.h != h || n.life != h.life {
			continue
		}
		n.stream.Review(func(key, end []byte) string {
			if n.mayWatch(users, key, end) == nil {
				return ""
			}
			n.withdrawn++
			return errs.PermissionDenied.Error()
		})
	}
}

// checkEvents compares delivered events with the policy in the published state: the stream's
// user must have permission to read them.
func (n *watchStream) checkEvents(m *etcdserverpb.WatchResponse) {
	v := n.h.machine.View()
	users := n.l.c.model.usersAt(v.Applied)
	if n.dead || !users.Enabled || users.Users[n.user].Roles[auth.Root] {
		return
	}
	for _, e := range m.Events {
		if !users.May(n.user, authpb.Permission_READ, string(e.Kv.Key)) {
			n.l.c.fail(fmt.Errorf("host %d, at entry %d, tells listener %d, who is %q, of %s at revision %d; %v", n.h.id, v.Applied, n.l.id, n.user, e.Kv.Key, e.Kv.ModRevision, users))
		}
	}
}

// revoked processes the end of a watch after its permission was revoked.
func (n *watchStream) revoked(w *watching) error {
	if n.withdrawn--; n.withdrawn < 0 {
		return fmt.Errorf("%v: nobody has withdrawn a right", w)
	}
	n.l.c.out.Users.Withdrawn++
	delete(n.watches, w.id)
	n.l.lose(w)
	return nil
}
