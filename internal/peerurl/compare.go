package peerurl

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"time"
)

const (
	// resolveTimeout bounds a comparison that has to resolve hosts.
	resolveTimeout = 10 * time.Second
	// resolveRetry is the time between two lookups of a host that has no address yet.
	resolveRetry = 500 * time.Millisecond
)

// Comparer compares peer URLs that may be spelled in different ways. Two URLs are equal if
// scheme, port and path are equal and the hosts have an address in common. "localhost" matches
// only itself, since it is a different machine for each member. A Comparer keeps the addresses
// that it has looked up, and belongs to one goroutine.
type Comparer struct {
	lookup LookupIP
	hosts  map[string]addresses
	once   bool // a failed lookup is neither repeated nor kept
}

// LookupIP is the type of net.Resolver.LookupNetIP.
type LookupIP func(ctx context.Context, network, host string) ([]netip.Addr, error)

type addresses struct {
	all []netip.Addr
	err error
}

// NewComparer returns a Comparer that uses lookup to resolve hosts.
func NewComparer(lookup LookupIP) *Comparer {
	return &Comparer{lookup: lookup, hosts: map[string]addresses{}}
}

// Find returns the index of the list that has the given URLs in any order, or -1. Hosts are resolved only if
// no list has them in the same spelling. If the answer depends on a host that cannot be resolved, Find
// returns an error that names the host.
func (p *Comparer) Find(ctx context.Context, lists [][]string, urls []string) (int, error) {
	sorted := slices.Sorted(slices.Values(urls))
	for i, list := range lists {
		if slices.Equal(slices.Sorted(slices.Values(list)), sorted) {
			return i, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	// Try all lists before waiting for a host: the wait may use up the time.
	first := &Comparer{lookup: p.lookup, hosts: p.hosts, once: true}
	if i, err := first.findEqual(ctx, lists, urls); err == nil || ctx.Err() != nil {
		return i, err
	}
	return p.findEqual(ctx, lists, urls)
}

// findEqual returns the index of the first list that is Equal to urls, or -1 and the first error.
func (p *Comparer) findEqual(ctx context.Context, lists [][]string, urls []string) (int, error) {
	var unknown error
	for i, list := range lists {
		same, err := p.Equal(ctx, list, urls)
		if same {
			return i, nil
		}
		unknown = cmp.Or(unknown, err)
	}
	return -1, unknown
}

// Equal reports whether two lists have the same URLs in any order.
func (p *Comparer) Equal(ctx context.Context, a, b []string) (bool, error) {
	if len(a) != len(b) {
		return false, nil
	}
	rest := slices.Clone(b)
	var open []string // URLs of a that are not in b in the same spelling
	for _, u := range a {
		if i := slices.Index(rest, u); i >= 0 {
			rest = slices.Delete(rest, i, i+1)
		} else {
			open = append(open, u)
		}
	}
	for _, u := range open {
		var unknown error
		i := slices.IndexFunc(rest, func(other string) bool {
			same, err := p.same(ctx, u, other)
			unknown = cmp.Or(unknown, err)
			return same
		})
		if i < 0 {
			return false, unknown
		}
		rest = slices.Delete(rest, i, i+1)
	}
	return true, nil
}

// same compares two URLs of different spelling.
func (p *Comparer) same(ctx context.Context, a, b string) (bool, error) {
	u, err := url.Parse(a)
	if err != nil {
		return false, nil
	}
	w, err := url.Parse(b)
	if err != nil || u.Scheme != w.Scheme || u.Port() != w.Port() || u.Path != w.Path {
		return false, nil
	}
	if u.Hostname() == w.Hostname() {
		return true, nil
	}
	if u.Hostname() == "localhost" || w.Hostname() == "localhost" {
		return false, nil
	}
	here, there := p.resolve(ctx, u.Hostname()), p.resolve(ctx, w.Hostname())
	if slices.ContainsFunc(here.all, func(one netip.Addr) bool { return slices.Contains(there.all, one) }) {
		return true, nil
	}
	if here.err != nil {
		return false, here.err
	}
	return false, there.err
}

// resolve returns the addresses of a host. Unless p.once is set, it retries until the context ends, because a
// container's name often resolves only a moment after the container starts.
func (p *Comparer) resolve(ctx context.Context, host string) addresses {
	if ip, err := netip.ParseAddr(host); err == nil {
		return addresses{all: []netip.Addr{ip.Unmap()}}
	}
	if known, ok := p.hosts[host]; ok {
		return known
	}
	var found addresses
	for {
		found.all, found.err = p.lookup(ctx, "ip", host)
		if found.err == nil {
			break
		}
		found.err = fmt.Errorf("host %s has no address: %w", host, found.err)
		if p.once {
			return found
		}
		select {
		case <-time.After(resolveRetry):
			continue
		case <-ctx.Done():
		}
		break
	}
	for i, ip := range found.all {
		found.all[i] = ip.Unmap()
	}
	p.hosts[host] = found
	return found
}
