package peerurl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"etcd.alt/internal/member"
)

// Cluster has the settings that name the members of a new cluster.
type Cluster struct {
	// Name is this member's --name, Advertised are its --initial-advertise-peer-urls.
	Name       string
	Advertised []url.URL
	// Initial is --initial-cluster. If it is empty, this member is the only one.
	Initial string
	// Unnamed allows members without a name in Initial, "=url". When a member joins, members that
	// have not started yet are listed in this form.
	Unnamed bool
	// Token is --initial-cluster-token.
	Token string
	// Source names the setting that Initial comes from; empty means --initial-cluster.
	Source string
}

func (c *Cluster) source() string { return cmp.Or(c.Source, "--initial-cluster") }

// namedURL is one part of --initial-cluster: a peer URL and the name of its member.
type namedURL struct{ name, url string }

// Check returns an error if --initial-cluster is malformed. It checks only the syntax, because
// the member list is used only at the first start.
func (c *Cluster) Check() error {
	_, err := c.parse()
	return err
}

func (c *Cluster) parse() (all []namedURL, err error) {
	if c.Initial == "" {
		for _, u := range texts(c.Advertised) {
			all = append(all, namedURL{c.Name, u})
		}
		return all, nil
	}
	var wrong []string
	for part := range strings.SplitSeq(c.Initial, ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		name, at, ok := strings.Cut(part, "=")
		if !ok || name == "" && !c.Unnamed {
			wrong = append(wrong, fmt.Sprintf("%q is not of the form name=url", part))
			continue
		}
		us, err := Parse(at)
		if err != nil || len(us) != 1 {
			wrong = append(wrong, fmt.Sprintf("%q: %v", part, cmp.Or(err, errors.New("there is no URL"))))
			continue
		}
		all = append(all, namedURL{name, us[0].String()})
	}
	if len(wrong) > 0 {
		return nil, errors.New(strings.Join(wrong, ", "))
	}
	return all, nil
}

// Members returns the members of --initial-cluster with their initial IDs, for a first start. The
// peer URLs of this member must equal --initial-advertise-peer-urls.
func (c *Cluster) Members(ctx context.Context) (all []member.Member, self member.Member, err error) {
	parts, err := c.parse()
	if err != nil {
		return nil, self, fmt.Errorf("%s: %w", c.source(), err)
	}
	peerURLs := map[string][]string{}
	owner := map[string]string{}
	var names []string
	for _, part := range parts {
		if other, taken := owner[part.url]; taken {
			return nil, self, fmt.Errorf("%s: %s is the peer URL of %q and of %q", c.source(), part.url, other, part.name)
		}
		owner[part.url] = part.name
		name := cmp.Or(part.name, part.url) // each URL without a name is a member
		if peerURLs[name] == nil {
			names = append(names, name)
		}
		peerURLs[name] = append(peerURLs[name], part.url)
	}
	for _, name := range names {
		slices.Sort(peerURLs[name])
		m := member.Member{ID: member.ID(peerURLs[name], c.Token), PeerURLs: peerURLs[name], Name: owner[peerURLs[name][0]]}
		if all = append(all, m); name == c.Name {
			self = m
		}
	}
	if self.ID == 0 {
		return nil, self, fmt.Errorf("%s does not name this member, --name %q", c.source(), c.Name)
	}
	own := texts(c.Advertised)
	found, err := NewComparer(net.DefaultResolver.LookupNetIP).Find(ctx, [][]string{self.PeerURLs}, own)
	switch {
	case err != nil:
		return nil, self, fmt.Errorf("compare %s with --initial-advertise-peer-urls: %w", c.source(), err)
	case found < 0:
		return nil, self, fmt.Errorf("%s has %s of this member, %q, and --initial-advertise-peer-urls has %s",
			c.source(), strings.Join(self.PeerURLs, ","), c.Name, strings.Join(own, ","))
	}
	return all, self, nil
}
