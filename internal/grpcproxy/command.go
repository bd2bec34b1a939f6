package grpcproxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"etcd.alt/client"
	"etcd.alt/internal/cert"
	"etcd.alt/internal/descriptors"
	"etcd.alt/internal/listen"
	"etcd.alt/internal/rpc"
	"etcd.alt/internal/socket"
	"etcd.alt/internal/srv"
	"etcd.alt/internal/web"
)

// settings are the flags of "etcd grpc-proxy start".
type settings struct {
	listenAddr, metricsAddr string
	dataDir                 string

	endpoints                      []string
	syncInterval                   time.Duration
	discoverySRV, discoverySRVName string
	insecureDiscovery              bool

	cert, key, cacert                   string // towards members
	insecureSkipVerify                  bool
	certFile, keyFile, caFile, crlFile  string // towards clients
	autoTLS                             bool
	selfSignedYears                     uint
	protocol                            cert.Protocol
	dialKeepAliveTime                   time.Duration
	dialKeepAliveTimeout                time.Duration
	permitWithoutStream                 bool
	keepAliveMinTime, keepAliveInterval time.Duration
	keepAliveTimeout                    time.Duration
	maxSendBytes, maxRecvBytes          int
	maxConcurrentStreams                uint32
	advertiseClientURL, resolverPrefix  string
	resolverTTL                         int
	namespace, leasingPrefix            string
	ordered, pprof, debug, grpcLogging  bool
	resolver                            srv.Resolver
}

// Command returns "etcd grpc-proxy". logger creates the command's logger. ready is called with the
// listener's address when clients are served. The command runs until its context ends.
func Command(logger func(debug bool) (*zap.Logger, error), ready func(net.Addr)) *cobra.Command {
	s := &settings{resolver: net.DefaultResolver}
	start := &cobra.Command{
		Use:   "start",
		Short: "start the grpc proxy",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := s.check(); err != nil {
				return err
			}
			log, err := logger(s.debug)
			if err != nil {
				return err
			}
			defer log.Sync()
			if len(args) > 0 { // for example "true" in "--auto-tls true"
				log.Warn("ignoring arguments that are no flags", zap.Strings("arguments", args))
			}
			if err := s.run(cmd.Context(), log, ready); err != nil {
				return err
			}
			log.Info("stopped")
			return nil
		},
	}
	s.define(start)
	proxy := &cobra.Command{Use: "grpc-proxy <subcommand>", Short: "grpc-proxy related command"}
	proxy.AddCommand(start)
	return proxy
}

func (s *settings) define(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.listenAddr, "listen-addr", "127.0.0.1:23790", "listen address")
	f.StringVar(&s.metricsAddr, "metrics-addr", "", "URL on which /metrics and /health are served, too")
	f.StringVar(&s.dataDir, "data-dir", "default.proxy", "directory for the certificate of --auto-tls")
	f.BoolVar(&s.pprof, "enable-pprof", false, "serve the profiles of the process under /debug/pprof/")
	f.BoolVar(&s.debug, "debug", false, "log at the level debug")

	f.StringSliceVar(&s.endpoints, "endpoints", []string{"127.0.0.1:2379"}, "comma separated etcd cluster endpoints")
	f.DurationVar(&s.syncInterval, "endpoints-auto-sync-interval", 0, "how often the endpoints are replaced by those of the member list (0: never)")
	f.StringVar(&s.discoverySRV, "discovery-srv", "", "DNS domain whose SRV records name the endpoints")
	f.StringVar(&s.discoverySRVName, "discovery-srv-name", "", "service name to query when using DNS discovery")
	f.BoolVar(&s.insecureDiscovery, "insecure-discovery", false, "accept SRV records of endpoints without TLS")
	// Upstream's default is 0. Without pings, an unresponsive member that only serves watches goes unnoticed.
	f.DurationVar(&s.dialKeepAliveTime, "dial-keepalive-time", 10*time.Second, "how long a connection to a member may be silent before it is probed (0: it is not)")
	f.DurationVar(&s.dialKeepAliveTimeout, "dial-keepalive-timeout", 20*time.Second, "how long a member may take to answer a probe")
	f.BoolVar(&s.permitWithoutStream, "permit-without-stream", false, "probe members also while no call is under way")

	f.StringVar(&s.cert, "cert", "", "certificate that is shown to members")
	f.StringVar(&s.key, "key", "", "key of --cert")
	f.StringVar(&s.cacert, "cacert", "", "CA bundle that verifies the certificates of members")
	f.BoolVar(&s.insecureSkipVerify, "insecure-skip-tls-verify", false, "accept any certificate of a member (for tests only)")

	f.StringVar(&s.certFile, "cert-file", "", "certificate that is shown to clients")
	f.StringVar(&s.keyFile, "key-file", "", "key of --cert-file")
	f.StringVar(&s.caFile, "trusted-ca-file", "", "CA bundle that verifies the certificates of clients, which need one then")
	f.StringVar(&s.crlFile, "client-crl-file", "", "revoked certificates of clients")
	f.BoolVar(&s.autoTLS, "auto-tls", false, "serve clients with a certificate that the proxy makes itself")
	f.UintVar(&s.selfSignedYears, "self-signed-cert-validity", 1, "years for which the certificate of --auto-tls is valid")
	f.StringSliceVar(&s.protocol.CipherSuites, "listen-cipher-suites", nil, "comma separated cipher suites for clients (empty: Go's choice)")
	s.protocol.MinVersion = tls.VersionTLS12
	f.Var(version{&s.protocol.MinVersion}, "tls-min-version", "lowest version of TLS for clients: TLS1.2 or TLS1.3")
	f.Var(version{&s.protocol.MaxVersion}, "tls-max-version", "highest version of TLS for clients (empty: the newest)")

	f.StringVar(&s.advertiseClientURL, "advertise-client-url", "127.0.0.1:23790", "address of this proxy for clients, in the answer to a member list")
	f.StringVar(&s.resolverPrefix, "resolver-prefix", "", "prefix under which the proxies of a cluster are registered")
	f.IntVar(&s.resolverTTL, "resolver-ttl", 0, "seconds after which a proxy that has ended is not registered any more")
	f.StringVar(&s.namespace, "namespace", "", "prefix of the keys that clients see as the whole keyspace")
	f.BoolVar(&s.ordered, "experimental-serializable-ordering", false, "never answer a serializable read with an older revision than before")
	f.StringVar(&s.leasingPrefix, "experimental-leasing-prefix", "", "prefix of leasing keys, with which reads of single keys are answered from memory (empty: they are not)")
	f.BoolVar(&s.grpcLogging, "experimental-enable-grpc-logging", false, "log each call at the level debug")

	f.IntVar(&s.maxSendBytes, "max-send-bytes", defaultMaxSend, "size of the largest request")
	f.IntVar(&s.maxRecvBytes, "max-recv-bytes", math.MaxInt32, "size of the largest answer; a lower value than the default makes small calls slower")
	f.Uint32Var(&s.maxConcurrentStreams, "max-concurrent-streams", math.MaxUint32, "calls that a client may have open at once")
	f.DurationVar(&s.keepAliveMinTime, "grpc-keepalive-min-time", 5*time.Second, "least time between two probes of a client")
	f.DurationVar(&s.keepAliveInterval, "grpc-keepalive-interval", 2*time.Hour, "how long a client may be silent before it is probed")
	f.DurationVar(&s.keepAliveTimeout, "grpc-keepalive-timeout", 20*time.Second, "how long a client may take to answer a probe")
}

// version is a flag with a version of TLS.
type version struct{ *cert.Version }

// Type implements pflag.Value.
func (version) Type() string { return "string" }

// check rejects invalid values and combinations of flags.
func (s *settings) check() error {
	switch {
	case s.resolverPrefix != "" && s.resolverTTL < 1:
		return fmt.Errorf("--resolver-prefix needs a positive --resolver-ttl, got %d", s.resolverTTL)
	case s.resolverPrefix == "" && s.resolverTTL > 0:
		return errors.New("--resolver-ttl needs --resolver-prefix")
	case s.resolverPrefix != "" && s.advertiseClientURL == "":
		return errors.New("--resolver-prefix needs --advertise-client-url")
	case s.maxSendBytes <= 0:
		return fmt.Errorf("--max-send-bytes must be positive, got %d", s.maxSendBytes)
	case s.maxRecvBytes <= 0:
		return fmt.Errorf("--max-recv-bytes must be positive, got %d", s.maxRecvBytes)
	case s.syncInterval < 0:
		return fmt.Errorf("--endpoints-auto-sync-interval must not be negative, got %v", s.syncInterval)
	}
	return s.protocol.Validate()
}

func (s *settings) run(ctx context.Context, logger *zap.Logger, ready func(net.Addr)) error {
	endpoints, err := s.members(ctx)
	if err != nil {
		return err
	}
	clientTLS, err := s.clientTLS(logger)
	if err != nil {
		return err
	}
	memberTLS, err := s.memberTLS(endpoints, logger)
	if err != nil {
		return err
	}
	shares, err := descriptors.Current()
	if err != nil {
		return err
	}
	cluster, err := s.cluster(ctx, endpoints, memberTLS, logger)
	if err != nil {
		return err
	}
	defer cluster.Close()
	roster := &Roster{Address: s.advertiseClientURL, TTL: s.resolverTTL, Client: cluster, Logger: logger}
	if s.resolverPrefix != "" {
		roster.Prefix = s.namespace + s.resolverPrefix // a client must not be sent to a proxy of another namespace
	}
	var leased *client.Client
	if s.leasingPrefix != "" {
		plain, err := client.New(ctx, s.clientConfig(endpoints, memberTLS, logger, namelessCalls()...))
		if err != nil {
			return err
		}
		defer plain.Close()
		cached, release := plain.Leasing(s.leasingPrefix)
		defer release()
		leased = cached
	}
	streams := s.maxConcurrentStreams
	if streams == math.MaxUint32 {
		streams = 0 // use the default limit of package rpc
	}
	p, err := New(Config{
		Endpoints: endpoints, MemberTLS: memberTLS,
		KeepAliveTime: s.dialKeepAliveTime, KeepAliveTimeout: s.dialKeepAliveTimeout, PermitWithoutStream: s.permitWithoutStream,
		MaxSendBytes: s.maxSendBytes, MaxRecvBytes: s.maxRecvBytes,
		Namespace: s.namespace, Ordered: s.ordered, Leased: leased, Roster: roster, Profiles: s.pprof, LogCalls: s.grpcLogging,
		Limits: rpc.Limits{
			MaxConnections: shares.Clients, MaxStreams: streams,
			PingInterval: s.keepAliveMinTime, KeepaliveInterval: s.keepAliveInterval, KeepaliveTimeout: s.keepAliveTimeout,
		},
		Refused: func(remote net.Addr, name string, err error) {
			logger.Debug("rejected connection", zap.Stringer("remote-addr", remote), zap.String("server-name", name), zap.Error(err))
		},
		Logger: logger,
	})
	if err != nil {
		return err
	}
	return s.serve(ctx, p, roster, cluster, clientTLS, logger, ready)
}

// serve opens the listeners, and serves until ctx ends.
func (s *settings) serve(ctx context.Context, p *Proxy, roster *Roster, cluster *client.Client, clientTLS *tls.Config, logger *zap.Logger, ready func(net.Addr)) error {
	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer p.Close()
	defer cancel()
	l, err := net.Listen("tcp", s.listenAddr)
	if err != nil {
		return fmt.Errorf("--listen-addr: %w", err)
	}
	address := l.Addr()
	if clientTLS != nil {
		l = tls.NewListener(socket.Listener(l), clientTLS)
	}
	failed := make(chan error, 2)
	if s.metricsAddr != "" {
		m, err := s.listenMetrics(clientTLS, p.config.Refused, logger)
		if err != nil {
			l.Close()
			return err
		}
		metrics := web.MetricsServer(p.Web(s.pprof), zap.NewStdLog(zap.NewNop()))
		defer metrics.Close()
		tasks.Go(func() { failed <- metrics.Serve(m) })
	}
	tasks.Go(func() { failed <- p.Serve(l) })
	tasks.Go(func() { roster.Run(ctx) })
	if s.syncInterval > 0 {
		tasks.Go(func() { s.routineSync(ctx, p, cluster, logger) })
	}
	logger.Info("started gRPC proxy", zap.Stringer("address", address), zap.Strings("endpoints", cluster.Endpoints()), zap.Bool("tls", clientTLS != nil))
	ready(address)
	select {
	case <-ctx.Done():
		logger.Info("received signal; shutting down")
		return nil
	case err := <-failed:
		return err
	}
}

// listenMetrics opens the listener of --metrics-addr.
func (s *settings) listenMetrics(clientTLS *tls.Config, refused listen.Refused, logger *zap.Logger) (net.Listener, error) {
	u, err := url.Parse(s.metricsAddr)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, fmt.Errorf("--metrics-addr=%s: expected http://host:port or https://host:port", s.metricsAddr)
	}
	if u.Scheme == "https" && clientTLS == nil {
		return nil, fmt.Errorf("--metrics-addr=%s: --cert-file and --key-file are required, too", s.metricsAddr)
	}
	shares, err := descriptors.Current()
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", u.Host)
	if err != nil {
		return nil, fmt.Errorf("--metrics-addr: %w", err)
	}
	l = listen.NewLimit(shares.Metrics, refused).Listener(listen.Steady(l, logger))
	if u.Scheme == "https" {
		l = listen.Secure(l, clientTLS, webTimeout, refused)
	}
	return l, nil
}

// members returns the endpoints: those of the SRV records if there is a domain, and otherwise those of --endpoints.
func (s *settings) members(ctx context.Context) ([]string, error) {
	if s.discoverySRV == "" {
		return s.endpoints, nil
	}
	urls, err := srv.Clients(ctx, s.resolver, s.discoverySRV, s.discoverySRVName, s.insecureDiscovery)
	if err != nil {
		return nil, fmt.Errorf("--discovery-srv=%s: %w", s.discoverySRV, err)
	}
	if err := srv.CheckDomain(urls, s.discoverySRV); err != nil && s.cacert == "" && !s.insecureSkipVerify && !s.insecureDiscovery {
		return nil, fmt.Errorf("--discovery-srv=%s: %w; --cacert allows such hosts", s.discoverySRV, err)
	}
	var all []string
	for _, u := range urls {
		all = append(all, u.String())
	}
	return all, nil
}

// memberTLS returns a function that creates the TLS configuration for a connection to a member. It returns nil if
// neither a flag nor an endpoint requires TLS.
func (s *settings) memberTLS(endpoints []string, logger *zap.Logger) (func() *tls.Config, error) {
	named := false
	for _, e := range endpoints {
		named = named || strings.HasPrefix(e, "https://") || strings.HasPrefix(e, "unixs://")
	}
	if !named && s.cert == "" && s.key == "" && s.cacert == "" && !s.insecureSkipVerify {
		return nil, nil
	}
	c, err := cert.NewClient(cert.ClientOptions{
		Files: cert.Files{
			Cert: s.cert, CertName: "--cert", Key: s.key, KeyName: "--key", CA: s.cacert, CAName: "--cacert",
		},
		SkipVerify: s.insecureSkipVerify, Logger: logger.Named("member-tls"),
	})
	if err != nil {
		return nil, err
	}
	return c.Config, nil
}

// clientTLS returns the configuration of the listeners; nil without TLS.
func (s *settings) clientTLS(logger *zap.Logger) (*tls.Config, error) {
	if s.certFile == "" && s.keyFile == "" && !s.autoTLS {
		if s.caFile != "" || s.crlFile != "" {
			return nil, errors.New("--trusted-ca-file and --client-crl-file need --cert-file and --key-file")
		}
		return nil, nil
	}
	o := cert.ServerOptions{
		Files:      cert.Files{Cert: s.certFile, Key: s.keyFile, CA: s.caFile, CRL: s.crlFile},
		Protocol:   s.protocol,
		NextProtos: []string{"h2", "http/1.1"},
		Logger:     logger.Named("tls"),
	}
	if s.certFile == "" && s.keyFile == "" {
		host, _, err := net.SplitHostPort(s.listenAddr)
		if err != nil {
			return nil, fmt.Errorf("--listen-addr: %w", err)
		}
		o.SelfSigned = &cert.SelfSigned{Dir: filepath.Join(s.dataDir, "fixtures", "proxy"), Hosts: []string{"localhost", host}, Years: s.selfSignedYears, Setting: "--auto-tls"}
	}
	server, err := cert.NewServer(o)
	if err != nil {
		return nil, err
	}
	return server.Config(), nil
}

// cluster returns a client for the proxy's own calls. It has no user.
func (s *settings) cluster(ctx context.Context, endpoints []string, memberTLS func() *tls.Config, logger *zap.Logger) (*client.Client, error) {
	return client.New(ctx, s.clientConfig(endpoints, memberTLS, logger))
}

func (s *settings) clientConfig(endpoints []string, memberTLS func() *tls.Config, logger *zap.Logger, options ...grpc.DialOption) client.Config {
	return client.Config{
		Endpoints: endpoints, GetTLS: memberTLS, AutoSyncInterval: s.syncInterval,
		DialKeepAliveTime: s.dialKeepAliveTime, DialKeepAliveTimeout: s.dialKeepAliveTimeout, PermitWithoutStream: s.permitWithoutStream,
		MaxCallSendMsgSize: s.maxSendBytes + leasingOverhead, MaxCallRecvMsgSize: s.maxRecvBytes,
		DialOptions: options, Logger: logger.Named("client"),
	}
}

// routineSync replaces the endpoints with the client URLs of the voting members, once per sync interval.
func (s *settings) routineSync(ctx context.Context, p *Proxy, cluster *client.Client, logger *zap.Logger) {
	for sleep(ctx, s.syncInterval); ctx.Err() == nil; sleep(ctx, s.syncInterval) {
		list, err := cluster.MemberList(ctx)
		var urls []string
		if err == nil {
			for _, m := range list.Members {
				if !m.IsLearner {
					urls = append(urls, m.ClientURLs...)
				}
			}
			err = p.SetEndpoints(urls)
		}
		if err != nil && ctx.Err() == nil {
			logger.Warn("failed to synchronize the endpoints with the member list", zap.Error(err))
		}
	}
}
