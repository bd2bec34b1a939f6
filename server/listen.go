package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"go.uber.org/zap"

	"etcd.alt/internal/console"
	"etcd.alt/internal/descriptors"
	"etcd.alt/internal/listen"
	"etcd.alt/internal/rpc"
	"etcd.alt/internal/socket"
)

// openURL listens on TCP or a Unix socket. A stale socket file is replaced. If a process
// still listens on the file, openURL fails with "address already in use".
func openURL(u url.URL, c *Config) (net.Listener, error) {
	if c.Listen != nil {
		if l, err := c.Listen(u); l != nil || err != nil {
			return l, err
		}
	}
	if !strings.HasPrefix(u.Scheme, "unix") {
		var options net.ListenConfig
		if c.SocketReusePort {
			options.Control = listen.ReusePort
		}
		return options.Listen(context.Background(), "tcp", bindAddress(u.Host, lookupInHostsFile))
	}
	path := u.Host + u.Path
	if info, err := os.Lstat(path); err == nil && info.Mode()&fs.ModeSocket != 0 {
		c, err := net.Dial("unix", path)
		switch {
		case err == nil:
			c.Close()
		case errors.Is(err, syscall.ECONNREFUSED): // no process listens; a full queue gives another error
			if err := os.Remove(path); err != nil {
				return nil, err
			}
		}
	}
	return net.Listen("unix", path)
}

// handshakeTimeout limits a TLS handshake on metrics and peer ports.
const handshakeTimeout = 5 * time.Second

// listeners has the listeners of a member. They are opened first, so that a port in
// use is found early.
type listeners struct {
	clients, peers, metrics []net.Listener
	console                 []net.Listener                 // served by the RPC server, like clients
	protocols               map[net.Listener]rpc.Protocols // of clients and console
	optionalTLS             map[net.Listener]*tls.Config   // of those among clients that serve both http and https

	shares  descriptors.Shares // how many connections each kind may have open
	refused listen.Refused     // logs refused connections on all but the peer ports
}

// bind opens the listeners of c.
func (l *listeners) bind(c *Config, logger *zap.Logger) (err error) {
	if l.shares, err = descriptors.Current(); err != nil {
		return err
	}
	l.refused = newRefusals("rejected connection on client endpoint", logger).note
	clientTLS, err := c.clientTLS(logger.Named("tls"))
	if err != nil {
		return err
	}
	if err := l.bindClients(c, clientTLS); err != nil {
		return err
	}
	if err := l.bindConsole(c, clientTLS); err != nil {
		return err
	}
	peerTLS, err := c.peerTLS(logger.Named("peer-tls"))
	if err != nil {
		return err
	}
	peers := listen.NewLimit(l.shares.Peers, newRefusals("rejected connection on peer endpoint", logger).note)
	for _, u := range c.ListenPeerURLs {
		n, err := openURL(u, c)
		if err != nil {
			return fmt.Errorf("--listen-peer-urls: %w", err)
		}
		l.peers = append(l.peers, forHTTP(n, u, peerTLS, peers, logger))
	}
	metrics := listen.NewLimit(l.shares.Metrics, l.refused)
	for _, u := range c.ListenMetricsURLs {
		n, err := openURL(u, c)
		if err != nil {
			return fmt.Errorf("--listen-metrics-urls: %w", err)
		}
		l.metrics = append(l.metrics, forHTTP(n, u, clientTLS, metrics, logger))
	}
	return nil
}

// bindClients opens the listeners of the RPC server, which limits their connections and performs
// the TLS handshakes. If --listen-client-http-urls is set, --listen-client-urls serve only gRPC. A
// URL that is in both lists serves gRPC and HTTP. If a list has an address with http and with https, one
// listener serves both.
func (l *listeners) bindClients(c *Config, config *tls.Config) error {
	l.protocols, l.optionalTLS = map[net.Listener]rpc.Protocols{}, map[net.Listener]*tls.Config{}
	open := func(setting string, list []url.URL, u url.URL, protocols rpc.Protocols) error {
		both := servesBoth(list, u)
		if both && secure(u) {
			return nil
		}
		n, err := openURL(u, c)
		if err != nil {
			return fmt.Errorf("--%s: %w", setting, err)
		}
		switch {
		case both:
			l.optionalTLS[n] = config
		case secure(u):
			n = tls.NewListener(socket.Listener(n), config)
		}
		l.clients = append(l.clients, n)
		l.protocols[n] = protocols
		return nil
	}
	for _, u := range c.ListenClientURLs {
		protocols := rpc.All
		if len(c.ListenClientHTTPURLs) > 0 && !shared(c.ListenClientHTTPURLs, u) {
			protocols = rpc.GRPC
		}
		if err := open("listen-client-urls", c.ListenClientURLs, u, protocols); err != nil {
			return err
		}
	}
	for _, u := range c.ListenClientHTTPURLs {
		if shared(c.ListenClientURLs, u) {
			continue
		}
		if err := open("listen-client-http-urls", c.ListenClientHTTPURLs, u, rpc.Web); err != nil {
			return err
		}
	}
	return nil
}

// servesBoth reports whether u is a TCP address that list has with http and with https.
func servesBoth(list []url.URL, u url.URL) bool {
	return strings.HasPrefix(u.Scheme, "http") && shared(list, url.URL{Scheme: "http", Host: u.Host}) && shared(list, url.URL{Scheme: "https", Host: u.Host})
}

// bindConsole opens the console's own listeners.
func (l *listeners) bindConsole(c *Config, config *tls.Config) error {
	for _, u := range c.ListenConsoleURLs {
		n, err := openURL(u, c)
		if err != nil {
			return fmt.Errorf("--listen-console-urls: %w", err)
		}
		if secure(u) {
			n = console.Listener(n, config)
		} else {
			n = console.Listener(n, nil)
		}
		l.console = append(l.console, n)
		l.protocols[n] = rpc.Web
	}
	return nil
}

// shared reports whether u is one of others. URLs with port 0 are never shared, because
// each of them gets a port of its own.
func shared(others []url.URL, u url.URL) bool { return u.Port() != "0" && slices.Contains(others, u) }

// forHTTP prepares the listener of a URL for an http.Server.
func forHTTP(l net.Listener, u url.URL, config *tls.Config, limit *listen.Limit, logger *zap.Logger) net.Listener {
	l = limit.Listener(listen.Steady(socket.Listener(l), logger))
	if secure(u) {
		l = listen.Secure(l, config, handshakeTimeout, limit.Refused)
	}
	return l
}

// serve serves one of the listeners of clients or of the console, until s stops.
func (l *listeners) serve(s *rpc.Server, n net.Listener) error {
	if config := l.optionalTLS[n]; config != nil {
		return s.ServeOptionalTLS(n, l.protocols[n], config)
	}
	return s.ServeOnly(n, l.protocols[n])
}

func (l *listeners) close() {
	for _, n := range slices.Concat(l.clients, l.console, l.peers, l.metrics) {
		n.Close() // most are closed already, by their servers
	}
}
