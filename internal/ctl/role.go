package ctl

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"etcd.alt/client"
)

func (t *tool) roleCommand() *cobra.Command {
	return group("role", "Commands about roles", t.roleAddCommand(), t.roleDeleteCommand(), t.roleGetCommand(), t.roleListCommand(),
		t.roleGrantCommand(), t.roleRevokeCommand())
}

func (t *tool) roleAddCommand() *cobra.Command {
	return named(t, "add <role name>", "Add a role", (*client.Client).RoleAdd, func(name string, r *client.AuthRoleAddResponse) shown {
		return t.done(r, fmt.Sprintf("Role %s created", name))
	})
}

func (t *tool) roleDeleteCommand() *cobra.Command {
	return named(t, "delete <role name>", "Delete a role, and take it from its users", (*client.Client).RoleDelete, func(name string, r *client.AuthRoleDeleteResponse) shown {
		return t.done(r, fmt.Sprintf("Role %s deleted", name))
	})
}

func (t *tool) roleGetCommand() *cobra.Command {
	return named(t, "get <role name>", "Show what a role may do", (*client.Client).RoleGet, t.shownRole)
}

func (t *tool) shownRole(name string, r *client.AuthRoleGetResponse) shown {
	return shown{
		simple: func(w io.Writer) {
			read, write := rangesOf(r.Perm, client.PermRead), rangesOf(r.Perm, client.PermWrite)
			if name == rootName && len(r.Perm) == 0 {
				// The role root has full access without explicit permissions.
				read = []string{rangeText("", openEnd)}
				write = read
			}
			fmt.Fprintf(w, "Role %s\nKV Read:\n", name)
			for _, text := range read {
				fmt.Fprintf(w, "\t%s\n", text)
			}
			fmt.Fprintln(w, "KV Write:")
			for _, text := range write {
				fmt.Fprintf(w, "\t%s\n", text)
			}
		},
		fields: func(w io.Writer) {
			t.fieldHeader(w, r.Header)
			for _, p := range r.Perm {
				fmt.Fprintf(w, "\"PermType\" :  %v\n\"Key\" : %q\n\"RangeEnd\" : %q\n", p.PermType, p.Key, p.RangeEnd)
			}
		},
		json:  func() any { return toJSONRole(r) },
		proto: r,
	}
}

// rangesOf returns the formatted ranges of the permissions that grant this type of access.
func rangesOf(perms []*client.Permission, what client.PermissionType) (texts []string) {
	for _, p := range perms {
		if p.PermType != what && p.PermType != client.PermReadWrite {
			continue
		}
		text := rangeText(string(p.Key), string(p.RangeEnd))
		if len(p.RangeEnd) > 0 && string(p.RangeEnd) != openEnd && client.PrefixEnd(string(p.Key)) == string(p.RangeEnd) {
			text += fmt.Sprintf(" (prefix %s)", p.Key)
		}
		texts = append(texts, text)
	}
	return texts
}

// openEnd is the range end that means no upper bound.
const openEnd = "\x00"

// rangeText returns the printed form of a range.
func rangeText(key, end string) string {
	switch end {
	case "":
		return key
	case openEnd:
		return fmt.Sprintf("[%s, <open ended>", key)
	}
	return fmt.Sprintf("[%s, %s)", key, end)
}

func (t *tool) roleListCommand() *cobra.Command {
	return t.listCommand("role", func(ctx context.Context, c *client.Client) (shown, error) {
		r, err := c.RoleList(ctx)
		if err != nil {
			return shown{}, err
		}
		return shown{
			simple: func(w io.Writer) { writeLines(w, r.Roles) },
			fields: func(w io.Writer) {
				t.fieldHeader(w, r.Header)
				fmt.Fprint(w, `"Roles" :`)
				for _, role := range r.Roles {
					fmt.Fprintf(w, " %q", role)
				}
				fmt.Fprintln(w)
			},
			json:  func() any { return jsonRoles{toJSONHeader(r.Header), r.Roles} },
			proto: r,
		}, nil
	})
}

// listCommand returns the command that lists all users or roles.
func (t *tool) listCommand(kind string, list func(context.Context, *client.Client) (shown, error)) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List the " + kind + "s",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return badArguments("%s list command requires no arguments", kind)
			}
			return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				s, err := list(ctx, c)
				if err != nil {
					return err
				}
				return t.show(s)
			})
		},
	}
}

func writeLines(w io.Writer, lines []string) {
	for _, line := range lines {
		fmt.Fprintln(w, line)
	}
}

// permissionFlags has the flags for the range of a permission.
type permissionFlags struct{ prefix, fromKey bool }

func (p *permissionFlags) register(cmd *cobra.Command, does string) {
	cmd.Flags().BoolVar(&p.prefix, "prefix", false, does+" every key that begins with <key>")
	cmd.Flags().BoolVar(&p.fromKey, "from-key", false, does+" every key from <key> on")
}

// span returns the range of a permission: a key, and the end if there is one.
func (p *permissionFlags) span(args []string) (key, end string, err error) {
	key = args[0]
	switch {
	case p.prefix && p.fromKey:
		return "", "", badArguments("--from-key and --prefix flags are mutually exclusive")
	case len(args) > 1 && p.prefix:
		return "", "", badArguments("unexpected endkey argument with --prefix flag")
	case len(args) > 1 && p.fromKey:
		return "", "", badArguments("unexpected endkey argument with --from-key flag")
	case len(args) > 1:
		return key, args[1], nil
	case key == "" && (p.prefix || p.fromKey):
		return openEnd, openEnd, nil // all keys: the least key is a zero byte
	case p.prefix:
		return key, client.PrefixEnd(key), nil
	case p.fromKey:
		return key, openEnd, nil
	}
	return cmp.Or(key, openEnd), "", nil
}

var permissionTypes = map[string]client.PermissionType{"read": client.PermRead, "write": client.PermWrite, "readwrite": client.PermReadWrite}

func (t *tool) roleGrantCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "grant-permission [options] <role name> <read|write|readwrite> <key> [endkey]",
		Short: "Grant a role a permission for a key, or for the keys from <key> up to <endkey>",
	}
	var flags permissionFlags
	flags.register(cmd, "permit")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) < 3 || len(args) > 4 {
			return badArguments("role grant command requires role name, permission type, and key [endkey] as its argument")
		}
		what, known := permissionTypes[strings.ToLower(args[1])]
		if !known {
			return badArguments("invalid permission type: %s", args[1])
		}
		key, end, err := flags.span(args[2:])
		if err != nil {
			return err
		}
		return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			r, err := c.RoleGrantPermission(ctx, args[0], key, end, what)
			if err != nil {
				return err
			}
			return t.show(t.done(r, fmt.Sprintf("Role %s updated", args[0])))
		})
	}
	return cmd
}

func (t *tool) roleRevokeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke-permission [options] <role name> <key> [endkey]",
		Short: "Revoke a permission of a role, with the same range as it was granted",
	}
	var flags permissionFlags
	flags.register(cmd, "revoke")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) < 2 || len(args) > 3 {
			return badArguments("role revoke-permission command requires role name and key [endkey] as its argument")
		}
		key, end, err := flags.span(args[1:])
		if err != nil {
			return err
		}
		return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			r, err := c.RoleRevokePermission(ctx, args[0], key, end)
			if err != nil {
				return err
			}
			of := "range"
			if end == "" {
				of = "key"
			}
			return t.show(t.done(r, fmt.Sprintf("Permission of %s %s is revoked from role %s", of, rangeText(args[1], end), args[0])))
		})
	}
	return cmd
}
