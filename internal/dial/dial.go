// Package dial opens connections to members, also if DNS is slow or a name has dead addresses.
//
// net.Dialer has one timeout for the lookup and all addresses of a name, and tries the addresses of a family one after the
// other. A short timeout then fails in each attempt, and a long one delays the next attempt after a host is back.
package dial

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"time"
)

// LookupTimeout limits the lookup of a name. A silent DNS server costs 5 s for each search domain, and a pod has three.
const LookupTimeout = 30 * time.Second

// stagger is how long an attempt to connect runs before the next address is tried beside it, as in RFC 8305.
const stagger = 250 * time.Millisecond

// Dialer has the settings of connections. The zero value is valid.
type Dialer struct {
	// Timeout limits the attempt to connect to one address. The lookup does not count. With 0, only the context limits it.
	Timeout time.Duration
	// Local is the source address of TCP connections. If it is invalid, the system chooses.
	Local netip.Addr
	// Silence ends a TCP connection if the other host acknowledges nothing for that long, as after a NAT has dropped its entry.
	// The host of a paused process still acknowledges, until its socket is full. With 0, the system takes minutes. Only Linux
	// ends a connection with unacknowledged data in time.
	Silence time.Duration

	// lookup and connect replace the system in tests.
	lookup  func(ctx context.Context, host string) ([]net.IPAddr, error)
	connect func(ctx context.Context, network, address string) (net.Conn, error)
}

// Dial connects to host:port or unix:PATH. It ignores proxy settings. If no address of the host can be reached, the error is
// that of the first one. Errors are of the type *net.OpError, with the Op "dial".
func (d Dialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	if path, ok := strings.CutPrefix(address, "unix:"); ok {
		return (&net.Dialer{Timeout: d.Timeout}).DialContext(ctx, "unix", path)
	}
	return d.DialTCP(ctx, address)
}

// DialTCP is like Dial for host:port alone, so the host may be named "unix".
func (d Dialer) DialTCP(ctx context.Context, address string) (net.Conn, error) {
	if d.lookup == nil {
		d.lookup, d.connect = net.DefaultResolver.LookupIPAddr, d.system().DialContext
	}
	host, port, err := net.SplitHostPort(address)
	if _, notIP := netip.ParseAddr(host); err != nil || host == "" || notIP == nil {
		return d.connect(ctx, "tcp", address)
	}
	addresses, err := d.resolve(ctx, host, port)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	conn, _, err := First(ctx, len(addresses), stagger, func(ctx context.Context, i int) (net.Conn, error) {
		return d.connect(ctx, "tcp", addresses[i])
	})
	return conn, err
}

// probes is the number of TCP keep-alives in the second half of Dialer.Silence. A single one could get lost.
const probes = 5

// system returns the dialer for one address.
func (d Dialer) system() *net.Dialer {
	system := &net.Dialer{Timeout: d.Timeout}
	if d.Local.IsValid() {
		system.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(d.Local, 0))
	}
	if d.Silence > 0 {
		system.KeepAliveConfig = net.KeepAliveConfig{Enable: true, Idle: d.Silence / 2, Interval: d.Silence / 2 / probes, Count: probes}
		system.Control = func(_, _ string, c syscall.RawConn) error { return limitRetransmission(c, d.Silence) }
	}
	return system
}

// resolve returns the addresses of a host that can be reached from Local, at least one.
func (d Dialer) resolve(ctx context.Context, host, port string) (addresses []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, LookupTimeout)
	defer cancel()
	found, err := d.lookup(ctx, host)
	for _, ip := range found {
		if !d.Local.IsValid() || d.Local.Unmap().Is4() == (ip.IP.To4() != nil) {
			addresses = append(addresses, net.JoinHostPort(ip.String(), port))
		}
	}
	if err == nil && len(addresses) == 0 {
		err = &net.AddrError{Err: "no suitable address found", Addr: host}
	}
	return addresses, err
}
