package member

import (
	"net"
	"os"
	"path/filepath"
	"time"
)

// The proxies that may stand between clients and a member of ours.
const (
	Gateway   = "gateway"
	GRPCProxy = "grpc-proxy"
)

// Through returns the proxy that the tests run through: the value of CONFORMANCE_THROUGH, "" for none.
func Through() string { return os.Getenv("CONFORMANCE_THROUGH") }

// launchProxy starts the member's proxy, if it needs one and the proxy is not running yet. The proxy
// keeps running across restarts of the member.
func (m *Member) launchProxy() (err error) {
	if m.kind.through == "" || m.proxy != nil {
		return nil
	}
	args := []string{m.kind.through, "start", "--listen-addr", m.proxyAddress, "--endpoints", m.ownURL()}
	if m.kind.through == Gateway {
		args = append(args, "--retry-delay", "50ms")
	} else {
		// Make the proxy forward requests up to the member's size limit, and return the cluster's
		// member list.
		args = append(args, "--max-send-bytes", "2097152", "--advertise-client-url", "", "--data-dir", filepath.Join(m.dir, "proxy"))
	}
	if m.proxy, err = startProcess(m.kind.Binary, args, m.logFile()+"-proxy"); err != nil {
		return err
	}
	return m.awaitProxy()
}

// awaitProxy returns when the proxy listens.
func (m *Member) awaitProxy() error {
	for until := time.Now().Add(readyWithin); ; time.Sleep(5 * time.Millisecond) {
		c, err := net.Dial("tcp", m.proxyAddress)
		if err == nil {
			return c.Close()
		}
		if time.Now().After(until) {
			return err
		}
	}
}
