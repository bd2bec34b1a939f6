package dial

import (
	"net"
	"strings"
)

// FromURL returns the address for the host:port of a URL. There, the zone of an IPv6 address follows "%25" (RFC 6874).
func FromURL(hostPort string) string { return strings.Replace(hostPort, "%25", "%", 1) }

// ServerName returns the name for which the certificate of host:port must be valid. It has no port and no zone.
func ServerName(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	name, _, _ := strings.Cut(address, "%")
	return name
}

// Authority returns host:port without a zone, which has no meaning for the server.
func Authority(address string) string {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return net.JoinHostPort(ServerName(address), port)
}
