package server

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"

	"go.uber.org/zap"

	"etcd.alt/internal/access"
	"etcd.alt/internal/console"
	"etcd.alt/internal/rpc"
	"etcd.alt/internal/web"
)

// serve starts to serve clients on the open listeners.
func (m *Member) serve() error {
	maxMessage := int(m.config.MaxRequestBytes) + messageSlack
	served := web.Options{Variables: m.variables, Metrics: m.counts.Handler(), Counts: m.counts, Gateway: m.config.EnableGRPCGateway, MaxRequest: maxMessage, Origins: m.config.CORS, Hosts: m.config.HostWhitelist,
		Profiles: m.config.servesProfiles(), Unhealthy: m.unhealthy()}
	if m.config.servesConsole() {
		served.ConsolePaths = console.Paths
		served.Console = console.New(console.Options{Members: m.clientURLs, OwnListeners: len(m.config.ListenConsoleURLs) > 0})
	}
	extensive := m.config.Metrics == "extensive"
	slow := make(slowCalls, mostSlowCalls)
	m.background.Go(func() { m.routineSlowCalls(slow) })
	methods := m.service.Methods()
	trace, err := m.trace(methods)
	if err != nil {
		return err
	}
	m.rpc, err = rpc.NewServer(rpc.Options{
		Methods:  methods,
		NewState: access.NewConnState,
		Ended:    m.service.Ended,
		Web:      web.Client(m.service, served),
		Latency:  extensive,
		OnBurstHandled: func() {
			m.activity.Note()
			m.passwords.GiveWay()
			m.service.Kick()
		},
		SlowAfter: m.config.WarningUnaryDuration,
		Slow:      slow.note,
		Trace:     trace,
		Refused:   m.listeners.refused,
		Limits: rpc.Limits{
			MaxConnections:    m.listeners.shares.Clients,
			MaxStreams:        m.config.streams(),
			MaxMessage:        maxMessage,
			PingInterval:      m.config.KeepAliveMinTime,
			KeepaliveInterval: m.config.KeepAliveInterval,
			KeepaliveTimeout:  m.config.KeepAliveTimeout,
		},
		Logger: m.logger.Named("rpc"),
	})
	if err != nil {
		return err
	}
	m.counts.RPC(m.rpc.Stats, extensive)
	for _, l := range slices.Concat(m.listeners.clients, m.listeners.console) {
		m.background.Go(func() {
			if err := m.listeners.serve(m.rpc, l); !errors.Is(err, rpc.ErrServerClosed) {
				m.fail(fmt.Errorf("serve %s: %w", l.Addr(), err))
			}
		})
	}
	m.health.serving.Store(true)
	return nil
}

// servesConsole reports whether the console is served. It needs the JSON gateway.
func (c *Config) servesConsole() bool { return c.EnableConsole && c.EnableGRPCGateway }

// clientURLs returns the client URLs that all members publish.
func (m *Member) clientURLs() []string {
	var all []string
	for _, one := range m.state.View().Members.Members {
		all = append(all, one.ClientURLs...)
	}
	return all
}

// serveMetrics starts serving on the metrics listeners. Until the member serves clients, some pages
// return an error, and some metrics are missing.
func (m *Member) serveMetrics() error {
	quiet, err := zap.NewStdLogAt(m.logger.Named("metrics"), zap.DebugLevel)
	if err != nil {
		return err
	}
	served := web.Options{Metrics: m.counts.Handler(), Counts: m.counts, Unhealthy: m.unhealthy()}
	unused := &unusedConns{conns: map[net.Conn]bool{}}
	m.metrics = web.MetricsServer(web.Metrics(&m.health, served), quiet)
	m.metrics.ConnState = unused.note
	m.metrics.RegisterOnShutdown(unused.close)
	for _, l := range m.listeners.metrics {
		m.background.Go(func() {
			if err := m.metrics.Serve(l); !errors.Is(err, http.ErrServerClosed) {
				m.fail(fmt.Errorf("serve %s: %w", l.Addr(), err))
			}
		})
	}
	return nil
}

// unusedConns has the connections of an http.Server that have not sent a request yet. Shutdown would wait 5 seconds for them.
type unusedConns struct {
	mu     sync.Mutex
	conns  map[net.Conn]bool
	closed bool
}

// note implements http.Server.ConnState.
func (u *unusedConns) note(c net.Conn, state http.ConnState) {
	u.mu.Lock()
	if state == http.StateNew {
		u.conns[c] = true
	} else {
		delete(u.conns, c)
	}
	late := u.closed && state == http.StateNew
	u.mu.Unlock()
	if late {
		c.Close()
	}
}

// close closes the unused connections, and those that are accepted later.
func (u *unusedConns) close() {
	u.mu.Lock()
	u.closed = true
	conns := slices.Collect(maps.Keys(u.conns))
	u.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}

// ClientAddresses returns the addresses on which clients are served.
func (m *Member) ClientAddresses() []net.Addr {
	var addresses []net.Addr
	for _, l := range m.listeners.clients {
		addresses = append(addresses, l.Addr())
	}
	return addresses
}
