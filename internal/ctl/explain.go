package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"etcd.alt/api/errs"
	"etcd.alt/client"
)

func (t *tool) explainCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "explain <key>",
		Short: "Show the revisions, the lease and the permissions of a key",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return badArguments("explain takes one key, got %d arguments", len(args))
			}
			return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				e, err := t.explain(ctx, c, args[0])
				if err == nil {
					err = cmd.Context().Err() // explain takes a call that a signal has cut for a refused one
				}
				if err != nil {
					return err
				}
				return t.show(t.shownExplanation(e))
			})
		},
	}
}

// explanation is the answer of explain.
type explanation struct {
	Header         *jsonHeader `json:"header,omitempty"`
	Key            []byte      `json:"key"`
	Exists         bool        `json:"exists"`
	CreateRevision int64       `json:"create_revision,omitempty"`
	ModRevision    int64       `json:"mod_revision,omitempty"`
	Version        int64       `json:"version,omitempty"`
	ValueSize      int         `json:"value_size"`
	Lease          int64       `json:"lease,omitempty"`
	TTL            int64       `json:"ttl,omitempty"`         // of the lease; -1 if it has ended
	GrantedTTL     int64       `json:"granted-ttl,omitempty"` // same JSON name as in "lease timetolive"
	LeaseError     string      `json:"lease_error,omitempty"`
	KeyError       string      `json:"key_error,omitempty"` // the reason why the caller may not read the key
	Read           *allowed    `json:"read,omitempty"`
	Write          *allowed    `json:"write,omitempty"`
	AccessError    string      `json:"access_error,omitempty"` // the reason why the caller may not see all roles and users
}

// allowed has the roles and users with a permission for the key.
type allowed struct {
	Everyone bool     `json:"everyone,omitempty"` // authentication is disabled
	Roles    []string `json:"roles,omitempty"`
	Users    []string `json:"users,omitempty"`
}

func (t *tool) explain(ctx context.Context, c *client.Client, key string) (*explanation, error) {
	e := &explanation{Key: []byte(key)}
	res, err := c.Get(ctx, key)
	switch {
	case errors.Is(err, errs.PermissionDenied):
		e.KeyError = err.Error()
	case err != nil:
		return nil, err
	default:
		e.Header = toJSONHeader(res.Header)
		if len(res.Kvs) > 0 {
			kv := res.Kvs[0]
			e.Exists, e.ValueSize, e.Lease = true, len(kv.Value), kv.Lease
			e.CreateRevision, e.ModRevision, e.Version = kv.CreateRevision, kv.ModRevision, kv.Version
		}
	}
	if e.Lease != 0 {
		lease, err := c.TimeToLive(ctx, client.LeaseID(e.Lease))
		if err != nil {
			e.LeaseError = t.brief(err)
		} else {
			e.TTL, e.GrantedTTL = lease.TTL, lease.GrantedTTL
		}
	}
	return e, t.explainAccess(ctx, c, key, e)
}

// explainAccess finds the roles and users with permissions for the key. Only root may list all of them. Others see their
// own roles.
func (t *tool) explainAccess(ctx context.Context, c *client.Client, key string, e *explanation) error {
	status, err := c.AuthStatus(ctx)
	if err == nil && !status.Enabled {
		e.Read, e.Write = &allowed{Everyone: true}, &allowed{Everyone: true}
		return nil
	}
	var roles, users []string
	if err == nil {
		var list *client.AuthRoleListResponse
		if list, err = c.RoleList(ctx); err == nil {
			roles = list.Roles
		}
	}
	if err == nil {
		var list *client.AuthUserListResponse
		if list, err = c.UserList(ctx); err == nil {
			users = list.Users
		}
	}
	if err != nil {
		e.AccessError = t.brief(err)
		name, _, _ := strings.Cut(t.global.user, ":")
		if name == "" {
			return nil
		}
		own, err := c.UserGet(ctx, name)
		if err != nil {
			return nil // e.AccessError is already set
		}
		roles, users = own.Roles, []string{name}
	}
	read, write, err := permitted(ctx, c, key, roles, users)
	if err != nil {
		e.AccessError = t.brief(err)
		return nil
	}
	e.Read, e.Write = read, write
	return nil
}

// permitted returns which of these roles and users may read and write a key.
func permitted(ctx context.Context, c *client.Client, key string, roles, users []string) (read, write *allowed, err error) {
	granted := make([]*client.AuthRoleGetResponse, len(roles))
	if err := each(roles, func(i int, role string) (err error) {
		granted[i], err = c.RoleGet(ctx, role)
		return err
	}); err != nil {
		return nil, nil, err
	}
	member := make([]*client.AuthUserGetResponse, len(users))
	if err := each(users, func(i int, user string) (err error) {
		member[i], err = c.UserGet(ctx, user)
		return err
	}); err != nil {
		return nil, nil, err
	}
	of := func(what client.PermissionType) *allowed {
		a := &allowed{}
		for i, role := range roles {
			if role == rootName || permits(granted[i].Perm, key, what) {
				a.Roles = append(a.Roles, role)
			}
		}
		for i, user := range users {
			if slices.ContainsFunc(member[i].Roles, func(role string) bool { return slices.Contains(a.Roles, role) }) {
				a.Users = append(a.Users, user)
			}
		}
		return a
	}
	return of(client.PermRead), of(client.PermWrite), nil
}

// each calls do for all names, up to 16 concurrently, and returns the error of the first name in the list that failed.
func each(names []string, do func(i int, name string) error) error {
	const atOnce = 16
	places := make(chan struct{}, atOnce)
	failed := make([]error, len(names))
	var doing sync.WaitGroup
	for i, name := range names {
		places <- struct{}{}
		doing.Go(func() {
			failed[i] = do(i, name)
			<-places
		})
	}
	doing.Wait()
	for _, err := range failed {
		if err != nil {
			return err
		}
	}
	return nil
}

// permits reports whether one of the permissions grants this type of access to key.
func permits(perms []*client.Permission, key string, what client.PermissionType) bool {
	return slices.ContainsFunc(perms, func(p *client.Permission) bool {
		from, end := string(p.Key), string(p.RangeEnd)
		switch {
		case p.PermType != what && p.PermType != client.PermReadWrite:
			return false
		case end == "":
			return key == from
		}
		return key >= from && (end == openEnd || key < end)
	})
}

func (t *tool) shownExplanation(e *explanation) shown {
	return shown{
		simple: func(w io.Writer) {
			line := func(name, format string, a ...any) { fmt.Fprintf(w, "%-9s %s\n", name+":", fmt.Sprintf(format, a...)) }
			line("Key", "%s", t.printableKey(e.Key))
			switch {
			case e.KeyError != "":
				line("Value", "unknown (%s)", printable(e.KeyError))
			case !e.Exists:
				line("Value", "none: the key does not exist")
			default:
				line("Value", "%d bytes", e.ValueSize)
				line("Revision", "created at %d, changed at %d, version %d", e.CreateRevision, e.ModRevision, e.Version)
				line("Lease", "%s", leaseText(e))
			}
			line("Read", "%s", e.accessText(e.Read))
			line("Write", "%s", e.accessText(e.Write))
		},
		json: func() any { return e },
	}
}

func (t *tool) printableKey(key []byte) string {
	if t.global.hex {
		return t.bytesText(key)
	}
	return printable(string(key))
}

func leaseText(e *explanation) string {
	id := fmt.Sprintf("%016x", uint64(e.Lease))
	switch {
	case e.Lease == 0:
		return "none"
	case e.LeaseError != "":
		return fmt.Sprintf("%s, remaining time unknown (%s)", id, printable(e.LeaseError))
	case e.TTL < 0:
		return id + ", has ended"
	}
	return fmt.Sprintf("%s, %d of %d s remain", id, e.TTL, e.GrantedTTL)
}

// accessText formats the allowed roles and users, and e.AccessError if it is set.
func (e *explanation) accessText(a *allowed) string {
	text := ""
	switch {
	case a == nil:
		return fmt.Sprintf("unknown (%s)", printable(e.AccessError))
	case a.Everyone:
		return "everyone, because authentication is disabled"
	case len(a.Roles) == 0:
		text = "no role"
	default:
		text = "roles " + printable(strings.Join(a.Roles, ", "))
		if len(a.Users) == 0 {
			text += "; no user"
		} else {
			text += "; users " + printable(strings.Join(a.Users, ", "))
		}
	}
	if e.AccessError != "" {
		text += fmt.Sprintf("; others unknown (%s)", printable(e.AccessError))
	}
	return text
}
