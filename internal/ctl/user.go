package ctl

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"etcd.alt/client"
)

func (t *tool) userCommand() *cobra.Command {
	return group("user", "Commands about users", t.userAddCommand(), t.userDeleteCommand(), t.userGetCommand(), t.userListCommand(),
		t.userPasswdCommand(), t.userGrantRoleCommand(), t.userRevokeRoleCommand())
}

func (t *tool) userAddCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add <user name or user:password> [options]",
		Short: "Add a user; asks for a missing password",
	}
	interactive := cmd.Flags().Bool("interactive", true, "ask twice for the password; otherwise read a line from stdin")
	given := cmd.Flags().String("new-user-password", "", "the password; the argument then has only the name")
	none := cmd.Flags().Bool("no-password", false, "add a user without a password, for client certificates")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name, err := onlyName(cmd, args)
		if err != nil {
			return err
		}
		password, inName := *given, false
		if !*none && *given == "" {
			name, password, inName = strings.Cut(name, ":")
		}
		if name == "" {
			return badArguments("empty user name is not allowed")
		}
		switch {
		case *none && *given != "":
			return badArguments("--no-password and --new-user-password exclude each other")
		case !*none && *given == "" && !inName:
			if password, err = t.newPassword(name, *interactive); err != nil {
				return err
			}
		}
		return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			r, err := c.UserAddWithOptions(ctx, name, password, &client.UserAddOptions{NoPassword: *none})
			if err != nil {
				return err
			}
			return t.show(t.done(r, fmt.Sprintf("User %s created", name)))
		})
	}
	return cmd
}

// newPassword asks twice for a user's new password, or reads a line from stdin. It refuses an empty
// password only at the prompt.
func (t *tool) newPassword(user string, interactive bool) (string, error) {
	if !interactive {
		password, err := t.readPassword("")
		if strings.Trim(password, blanks) != password {
			fmt.Fprintln(t.stderr, "Warning: the password begins or ends with a space or tab, which is part of it.")
		}
		return password, err
	}
	password, err := t.readPassword(fmt.Sprintf("Password of %s: ", user))
	if err != nil {
		return "", err
	}
	if password == "" {
		return "", badArguments("empty password")
	}
	again, err := t.readPassword(fmt.Sprintf("Type password of %s again for confirmation: ", user))
	if err != nil {
		return "", err
	}
	if again != password {
		return "", badArguments("given passwords are different")
	}
	return password, nil
}

func (t *tool) userPasswdCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "passwd <user name> [options]", Short: "Change a user's password"}
	interactive := cmd.Flags().Bool("interactive", true, "ask twice for the password; otherwise read a line from stdin")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name, err := onlyName(cmd, args)
		if err != nil {
			return err
		}
		password, err := t.newPassword(name, *interactive)
		if err != nil {
			return err
		}
		return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			r, err := c.UserChangePassword(ctx, name, password)
			if err != nil {
				return err
			}
			return t.show(t.done(r, "Password updated"))
		})
	}
	return cmd
}

func (t *tool) userDeleteCommand() *cobra.Command {
	return named(t, "delete <user name>", "Delete a user", (*client.Client).UserDelete, func(name string, r *client.AuthUserDeleteResponse) shown {
		return t.done(r, fmt.Sprintf("User %s deleted", name))
	})
}

func (t *tool) userGetCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "get <user name> [options]", Short: "Show a user's roles"}
	detail := cmd.Flags().Bool("detail", false, "also show the permissions of the roles")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name, err := onlyName(cmd, args)
		if err != nil {
			return err
		}
		return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			r, err := c.UserGet(ctx, name)
			switch {
			case err != nil:
				return err
			case *detail:
				return t.showRolesOf(ctx, c, name, r.Roles)
			}
			return t.show(shownUser(name, r))
		})
	}
	return cmd
}

// showRolesOf shows the roles of a user one after the other, in the selected format.
func (t *tool) showRolesOf(ctx context.Context, c *client.Client, user string, roles []string) error {
	if _, err := fmt.Fprintf(t.stdout, "User: %s\n", user); err != nil {
		return err
	}
	for _, role := range roles {
		r, err := c.RoleGet(ctx, role)
		if err != nil {
			return err
		}
		fmt.Fprintln(t.stdout)
		if err := t.show(t.shownRole(role, r)); err != nil {
			return err
		}
	}
	return nil
}

func shownUser(name string, r *client.AuthUserGetResponse) shown {
	return shown{
		simple: func(w io.Writer) {
			fmt.Fprintf(w, "User: %s\n%s\n", name, strings.Join(append([]string{"Roles:"}, r.Roles...), " "))
		},
		json:  func() any { return jsonRoles{toJSONHeader(r.Header), r.Roles} },
		proto: r,
	}
}

func (t *tool) userListCommand() *cobra.Command {
	return t.listCommand("user", func(ctx context.Context, c *client.Client) (shown, error) {
		r, err := c.UserList(ctx)
		if err != nil {
			return shown{}, err
		}
		return shown{
			simple: func(w io.Writer) { writeLines(w, r.Users) },
			json:   func() any { return jsonUsers{toJSONHeader(r.Header), r.Users} },
			proto:  r,
		}, nil
	})
}

func (t *tool) userGrantRoleCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "grant-role <user name> <role name>",
		Short: "Grant a role to a user",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 2 {
				return badArguments("user grant command requires user name and role name as its argument")
			}
			return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				r, err := c.UserGrantRole(ctx, args[0], args[1])
				if err != nil {
					return err
				}
				return t.show(t.done(r, fmt.Sprintf("Role %s is granted to user %s", args[1], args[0])))
			})
		},
	}
}

func (t *tool) userRevokeRoleCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "revoke-role <user name> <role name>",
		Short: "Revoke a role of a user",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 2 {
				return badArguments("user revoke-role requires user name and role name as its argument")
			}
			return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				r, err := c.UserRevokeRole(ctx, args[0], args[1])
				if err != nil {
					return err
				}
				return t.show(t.done(r, fmt.Sprintf("Role %s is revoked from user %s", args[1], args[0])))
			})
		},
	}
}
