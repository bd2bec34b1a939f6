package server

import (
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"etcd.alt/internal/member"
)

// advertiseDefaultHost sets the advertised peer URL of a member that listens on 0.0.0.0 and was given no such URL. As with
// upstream, the URL gets the address that the callback host returns, and the port of the listener.
//
// The URL stays localhost if --initial-cluster names the loopback. With the default name, so does its default.
func (c *Config) advertiseDefaultHost(host func() (netip.Addr, bool)) {
	if _, given := c.given["initial-advertise-peer-urls"]; given || len(c.ListenPeerURLs) == 0 || c.ListenPeerURLs[0].Hostname() != "0.0.0.0" {
		return
	}
	if c.InitialCluster == "" && c.Name == Default().Name || strings.Contains(c.InitialCluster, "//localhost:") || strings.Contains(c.InitialCluster, "//127.") {
		return
	}
	if address, ok := host(); ok {
		c.InitialAdvertisePeerURLs = []url.URL{{Scheme: "http", Host: net.JoinHostPort(address.String(), c.ListenPeerURLs[0].Port())}}
	}
}

// advertisesWrongDefault reports whether the advertised peer URL is a default, such as that of advertiseDefaultHost, which the
// membership does not have. The state must be open.
func (m *Member) advertisesWrongDefault(members *member.View) bool {
	c := m.config
	if !c.Given("listen-peer-urls") || c.Given("initial-advertise-peer-urls") {
		return false
	}
	self, ok := members.Get(m.state.Data.Identity.MemberID)
	return ok && !slices.Contains(self.PeerURLs, c.InitialAdvertisePeerURLs[0].String())
}

// defaultHost returns the first IPv4 address of the interface with the default route. It finds one only on Linux.
func defaultHost() (netip.Addr, bool) {
	routes, err := os.ReadFile("/proc/net/route")
	if err != nil {
		return netip.Addr{}, false
	}
	link, err := net.InterfaceByName(defaultInterface(string(routes)))
	if err != nil {
		return netip.Addr{}, false
	}
	addresses, _ := link.Addrs() // an error means that there are none to use
	for _, a := range addresses {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil && prefix.Addr().Is4() {
			return prefix.Addr(), true
		}
	}
	return netip.Addr{}, false
}

// defaultInterface returns the interface of the default route with the lowest metric, or "" if there is none. routes has the
// format of /proc/net/route.
func defaultInterface(routes string) (name string) {
	const iface, destination, metric, mask = 0, 1, 6, 7 // columns
	var lowest uint64
	for line := range strings.Lines(routes) {
		f := strings.Fields(line)
		if len(f) <= mask || f[destination] != "00000000" || f[mask] != "00000000" {
			continue
		}
		if m, err := strconv.ParseUint(f[metric], 10, 32); err == nil && (name == "" || m < lowest) {
			name, lowest = f[iface], m
		}
	}
	return name
}
