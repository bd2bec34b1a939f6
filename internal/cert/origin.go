package cert

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
)

// checkOrigin returns an error if a certificate has host names or addresses and remote matches none of them.
// Host names are resolved in DNS. A wildcard is compared with the result of a reverse lookup of the address.
// Connections over a unix socket are always accepted.
func checkOrigin(ctx context.Context, c *x509.Certificate, remote net.Addr) error {
	at, ok := remote.(*net.TCPAddr)
	if !ok || len(c.IPAddresses)+len(c.DNSNames) == 0 {
		return nil
	}
	if slices.ContainsFunc(c.IPAddresses, at.IP.Equal) {
		return nil
	}
	found, failure := anyMatches(ctx, c.DNSNames, func(ctx context.Context, name string) (bool, error) { return comesFrom(ctx, name, at.IP) })
	if found {
		return nil
	}
	err := fmt.Errorf("the certificate %q is not for the address %s that it comes from (it is for %s%s)", c.Subject, at.IP, c.IPAddresses, c.DNSNames)
	if failure != nil {
		return fmt.Errorf("%w, or DNS has failed: %w", err, failure)
	}
	return err
}

// mostLookups limits the concurrent lookups for one certificate.
const mostLookups = 8

// anyMatches reports whether matches is true for one of the names. The calls are concurrent, because all must fit into the
// timeout of a handshake. Without a match, anyMatches also returns the first error. After a match it cancels the other
// calls, but does not wait for them: a reverse lookup ends only with its timeout.
func anyMatches(ctx context.Context, names []string, matches func(context.Context, string) (bool, error)) (found bool, failure error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		ok  bool
		err error
	}
	results := make(chan result, mostLookups)
	for running := 0; running > 0 || len(names) > 0; running-- {
		for ; running < mostLookups && len(names) > 0; running, names = running+1, names[1:] {
			go func(name string) {
				ok, err := matches(ctx, name)
				results <- result{ok, err}
			}(names[0])
		}
		r := <-results
		if r.ok {
			return true, nil
		}
		failure = cmp.Or(failure, r.err)
	}
	return false, failure
}

// comesFrom reports whether an address belongs to a host name. A name that does not exist is no error.
func comesFrom(ctx context.Context, name string, ip net.IP) (ok bool, err error) {
	if suffix, wild := strings.CutPrefix(name, "*"); wild {
		var hosts []string
		hosts, err = net.DefaultResolver.LookupAddr(ctx, ip.String())
		ok = slices.ContainsFunc(hosts, func(host string) bool { return under(strings.TrimSuffix(host, "."), suffix) })
	} else {
		var addresses []net.IPAddr
		addresses, err = net.DefaultResolver.LookupIPAddr(ctx, name)
		ok = slices.ContainsFunc(addresses, func(a net.IPAddr) bool { return a.IP.Equal(ip) })
	}
	if lookup, is := errors.AsType[*net.DNSError](err); is && lookup.IsNotFound {
		err = nil
	}
	return ok, err
}

// under reports whether a host has exactly one label before a suffix, which begins with a dot.
func under(host, suffix string) bool {
	label, ok := strings.CutSuffix(strings.ToLower(host), strings.ToLower(suffix))
	return ok && label != "" && !strings.Contains(label, ".")
}
