package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"etcd.alt/internal/peerurl"
)

// urls is a list of URLs, separated by commas.
type urls []url.URL

func (v *urls) Set(s string) error {
	us, err := peerurl.Parse(s)
	*v = us
	return err
}
func (v *urls) String() string { return strings.Join(urlStrings(*v), ",") }

func mustURLs(s string) []url.URL {
	us, err := peerurl.Parse(s)
	if err != nil {
		panic(err)
	}
	return us
}

func urlStrings(us []url.URL) []string {
	out := make([]string, len(us))
	for i, u := range us {
		out[i] = u.String()
	}
	return out
}

func (v *urls) plural() {}

// listenURLs is a list of URLs to listen on. A repeated URL counts once, unless its port is 0.
type listenURLs struct{ *urls }

func (v listenURLs) Set(s string) error {
	err := v.urls.Set(s)
	*v.urls = slices.CompactFunc(*v.urls, func(a, b url.URL) bool { return shared([]url.URL{a}, b) }) // the list is sorted
	return err
}

// canBeDialed reports whether the other first members can dial the advertised peer URLs. There must be at least one.
// Members dial no socket file.
func (c *Config) canBeDialed() bool {
	us := c.InitialAdvertisePeerURLs
	alone := len(us) == 1 && c.InitialClusterState == stateNew && strings.Count(c.InitialCluster, "=") <= 1 && c.Discovery.SRV == "" && c.Discovery.Token == ""
	return len(us) > 0 && (alone || !slices.ContainsFunc(us, func(u url.URL) bool { return strings.HasPrefix(u.Scheme, "unix") }))
}

// checkListen refuses URLs that cannot be bound.
func checkListen(u url.URL) error {
	if strings.HasPrefix(u.Scheme, "unix") {
		return nil
	}
	host, port, err := net.SplitHostPort(u.Host)
	_, notIP := netip.ParseAddr(host)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", u.String(), err)
	case port == "":
		return fmt.Errorf("%s: the port is missing", u.String())
	case host != "localhost" && notIP != nil:
		return fmt.Errorf("%s: expected an IP address or localhost to listen on, not a domain name", u.String())
	}
	return nil
}

// bindAddress returns the address to listen on. "localhost" is the address that the hosts
// file gives it, IPv4 first, or else 127.0.0.1: a container image may have no such file.
func bindAddress(hostPort string, hosts peerurl.LookupIP) string {
	host, port, err := net.SplitHostPort(hostPort)
	if err != nil || host != "localhost" {
		return hostPort
	}
	address := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	if found, err := hosts(context.Background(), "ip", host); err == nil && len(found) > 0 {
		first := slices.IndexFunc(found, func(a netip.Addr) bool { return a.Unmap().Is4() })
		address = found[max(first, 0)].Unmap()
	}
	return net.JoinHostPort(address.String(), port)
}

// lookupInHostsFile implements peerurl.LookupIP without a DNS query.
func lookupInHostsFile(ctx context.Context, network, host string) ([]netip.Addr, error) {
	files := net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("only the hosts file is read")
	}}
	return files.LookupNetIP(ctx, network, host)
}
