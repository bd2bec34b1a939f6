package ctl

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"etcd.alt/client"
)

const (
	// completionTimeout is how long a shell waits for the members.
	completionTimeout = time.Second
	// maxCandidates limits the keys or leases that a shell is offered.
	maxCandidates = 100
	// completionPages limits the range requests for one completion of a key.
	completionPages = 20
)

// candidates are the possible completions of one argument or flag value.
type candidates struct {
	fixed []string
	// ask fetches candidates from a member. It may ignore prefix, because the results are filtered later.
	ask func(ctx context.Context, c *client.Client, prefix string) ([]string, error)
}

func words(all ...string) candidates { return candidates{fixed: all} }

var (
	keys    = candidates{ask: listKeys}
	users   = candidates{ask: listUsers}
	roles   = candidates{ask: listRoles}
	leases  = candidates{ask: listLeases}
	members = candidates{ask: listMembers}
)

// completeArguments registers shell completion for arguments and flag values. Cobra itself
// completes the names of commands and flags.
func (t *tool) completeArguments(root *cobra.Command) {
	arguments := map[string][]candidates{
		"get": {keys, keys}, "put": {keys}, "del": {keys, keys}, "watch": {keys, keys}, "explain": {keys},
		"user delete": {users}, "user get": {users}, "user passwd": {users}, "user grant-role": {users, roles}, "user revoke-role": {users, roles},
		"role delete": {roles}, "role get": {roles}, "role revoke-permission": {roles, keys, keys},
		"role grant-permission": {roles, words("read", "write", "readwrite"), keys, keys},
		"lease revoke":          {leases}, "lease timetolive": {leases}, "lease keep-alive": {leases},
		"member remove": {members}, "member update": {members}, "member promote": {members}, "move-leader": {members},
	}
	files := map[string]bool{"snapshot save": true, "lock": true} // lock takes a command, which is a file
	for _, cmd := range listed(root) {
		name := nameOf(cmd)
		if !files[name] && cmd.ValidArgsFunction == nil {
			cmd.ValidArgsFunction = t.completing(arguments[name], name == "watch")
		}
	}
	flags := map[string]candidates{
		"write-out": words(formats...), "order": words("ASCEND", "DESCEND"), "sort-by": words("CREATE", "KEY", "MODIFY", "VALUE", "VERSION"),
		"consistency": words("l", "s"), "load": words("s", "m", "l", "xl"), "lease": leases,
	}
	for _, cmd := range append(listed(root), root) {
		register := func(f *pflag.Flag) {
			complete := cobra.NoFileCompletions
			if of, known := flags[f.Name]; known {
				complete = func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
					return t.completing([]candidates{of}, false)(cmd, nil, prefix)
				}
			}
			if !strings.HasSuffix(f.Name, "cert") && !strings.HasSuffix(f.Name, "key") { // these are files
				_ = cmd.RegisterFlagCompletionFunc(f.Name, complete) // fails only if it is registered already
			}
		}
		cmd.LocalNonPersistentFlags().VisitAll(register)
		cmd.PersistentFlags().VisitAll(register)
	}
}

// completing returns the function that completes the arguments of a command. The parameter places has the candidates
// for each position. If command is true, further arguments are a command line, and complete as file names. If a request
// fails or times out, the function offers nothing and prints no error.
func (t *tool) completing(places []candidates, command bool) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(args) >= len(places) {
			if command && len(args) > 0 {
				return nil, cobra.ShellCompDirectiveDefault
			}
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
		defer cancel()
		found, _ := t.candidates(ctx, places[len(args)], prefix)
		directive := cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveKeepOrder
		var offered []string
		for _, word := range found {
			// A name must not become a flag on the command line.
			flag := strings.HasPrefix(word, "-") && !strings.HasPrefix(prefix, "-")
			if !strings.HasPrefix(word, prefix) || flag || !isWord(word) {
				continue
			}
			if strings.HasSuffix(word, "/") {
				directive |= cobra.ShellCompDirectiveNoSpace
			}
			offered = append(offered, word)
		}
		if len(offered) > 1 {
			offered = slices.DeleteFunc(offered, isSpecial)
		}
		return offered, directive
	}
}

// isWord reports whether all shells can offer the text unchanged. The part after a tab is a description. The script for zsh
// drops backslashes, and cobra trims spaces, so such a word would complete to a different key.
func isWord(text string) bool {
	word, _, _ := strings.Cut(text, "\t")
	return word != "" && word == strings.TrimSpace(word) && !strings.Contains(word, `\`) &&
		utf8.ValidString(word) && strings.IndexFunc(word, func(r rune) bool { return !unicode.IsPrint(r) }) < 0
}

// isSpecial reports whether the text has spaces or shell metacharacters. Bash quotes a unique completion, but not the common
// prefix of several. A key's name could thus inject a command into the command line.
func isSpecial(text string) bool {
	word, _, _ := strings.Cut(text, "\t")
	return strings.ContainsAny(word, " \"'`$;&|<>(){}[]*?!#~^")
}

func (t *tool) candidates(ctx context.Context, of candidates, prefix string) ([]string, error) {
	if of.ask == nil {
		return of.fixed, nil
	}
	if g := &t.global; g.user != "" && g.password == "" && !strings.Contains(g.user, ":") {
		return nil, nil // connecting would prompt for the password
	}
	t.log = zap.NewNop()
	t.global.format = "simple"
	t.global.dialTimeout = min(t.global.dialTimeout, completionTimeout)
	c, err := t.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return of.ask(ctx, c, prefix)
}

// listKeys returns the keys with a prefix. If there are more than maxCandidates, it cuts each after the next slash, as
// shells do with file names.
func listKeys(ctx context.Context, c *client.Client, prefix string) ([]string, error) {
	var found []string
	for from, page := prefix, 0; page < completionPages && len(found) < maxCandidates; page++ {
		options := []client.OpOption{client.WithKeysOnly(), client.WithSerializable(), client.WithLimit(maxCandidates)}
		if end := client.PrefixEnd(prefix); prefix == "" {
			options = append(options, client.WithFromKey())
		} else {
			options = append(options, client.WithRange(end))
		}
		res, err := c.Get(ctx, from, options...)
		if err != nil {
			return nil, err
		}
		whole := page == 0 && !res.More
		for _, kv := range res.Kvs {
			word := string(kv.Key)
			if i := strings.IndexByte(word[len(prefix):], '/'); i >= 0 && !whole {
				word = word[:len(prefix)+i+1]
			}
			if len(found) == 0 || found[len(found)-1] != word {
				found = append(found, word)
			}
			from = word + "\x00"
			if strings.HasSuffix(word, "/") && !whole {
				from = client.PrefixEnd(word)
			}
		}
		if !res.More {
			break
		}
	}
	return found[:min(len(found), maxCandidates)], nil
}

func listUsers(ctx context.Context, c *client.Client, _ string) ([]string, error) {
	r, err := c.UserList(ctx)
	if err != nil {
		return nil, err
	}
	return r.Users, nil
}

func listRoles(ctx context.Context, c *client.Client, _ string) ([]string, error) {
	r, err := c.RoleList(ctx)
	if err != nil {
		return nil, err
	}
	return r.Roles, nil
}

func listLeases(ctx context.Context, c *client.Client, typed string) ([]string, error) {
	r, err := c.Leases(ctx)
	if err != nil {
		return nil, err
	}
	var all []string
	for _, l := range r.Leases {
		if id := fmt.Sprintf("%016x", uint64(l.ID)); len(all) < maxCandidates && strings.HasPrefix(id, typed) {
			all = append(all, id)
		}
	}
	return all, nil
}

func listMembers(ctx context.Context, c *client.Client, _ string) ([]string, error) {
	r, err := c.MemberList(ctx, client.WithSerializable())
	if err != nil {
		return nil, err
	}
	var all []string
	for _, m := range r.Members {
		all = append(all, fmt.Sprintf("%x\t%s", m.ID, printable(m.Name)))
	}
	return all, nil
}
