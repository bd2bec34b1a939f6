package cert

import (
	"context"
	"crypto/x509"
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
	if slices.ContainsFunc(c.IPAddresses, at.IP.Equal) ||
		slices.ContainsFunc(c.DNSNames, func(name string) bool { return comesFrom(ctx, name, at.IP) }) {
		return nil
	}
	return fmt.Errorf("the certificate %q is not for the address %s that it comes from (it is for %s%s)", c.Subject, at.IP, c.IPAddresses, c.DNSNames)
}

// comesFrom reports whether an address belongs to a host name.
func comesFrom(ctx context.Context, name string, ip net.IP) bool {
	suffix, wild := strings.CutPrefix(name, "*")
	if !wild {
		found, _ := net.DefaultResolver.LookupIPAddr(ctx, name) // a failed lookup does not match
		return slices.ContainsFunc(found, func(a net.IPAddr) bool { return a.IP.Equal(ip) })
	}
	found, _ := net.DefaultResolver.LookupAddr(ctx, ip.String())
	return slices.ContainsFunc(found, func(host string) bool { return under(strings.TrimSuffix(host, "."), suffix) })
}

// under reports whether a host has exactly one label before a suffix, which begins with a dot.
func under(host, suffix string) bool {
	label, ok := strings.CutSuffix(strings.ToLower(host), strings.ToLower(suffix))
	return ok && label != "" && !strings.Contains(label, ".")
}
